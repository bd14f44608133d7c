//! Handles the forms about one license. A change that can move the end date is previewed before it is made.

use super::actions::signature;
use super::device_actions::meant;
use super::form::Form;
use super::pages::license_preview::preview;
use super::time_zone::{future_date, zone};
use super::{Console, Notice, Shared};
use anyhow::{Context as _, Result, bail};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect, Response};
use control::times::{self, TimeRole, Unit};
use control::views::ledger::term_summary;
use control::views::sales::entitlements_text;
use events::ids::{DeviceId, LicenseId, LogIndex};
use nodes_api::billing::LicenseChanged;
use nodes_client::confirmation::{Confirmation, Stop};
use projector::view::LicenseDetails;
use serde_json::{Value, json};

pub(super) const NEW_CODE: &str = "Read or send the new code to the customer. It is shown only once";
const PREVIEWED: [&str; 9] =
    ["pay", "credit", "top-up", "refund", "hold", "lift", "cancel", "withdraw", "undo"];

pub(super) async fn submit(State(console): Shared, Path(action): Path<String>, body: Bytes) -> Response {
    let form = Form::read(&body);
    let Ok(license) = form.get("license").parse() else { return super::pages::nothing_here().await };
    let back = form
        .get("device")
        .parse::<DeviceId>()
        .map_or_else(|_| format!("/license/{license}"), |device| format!("/device/{device}"));
    let change = Change { console: &console, license, action: &action, form: &form };
    let done = match PREVIEWED.contains(&action.as_str()) && form.get("version").is_empty() {
        true => match change.preview(&back).await {
            Ok(page) => return page,
            Err(error) => Err(error),
        },
        false => change.apply().await,
    };
    let page = done.as_ref().ok().and_then(|notice| notice.page.clone()).unwrap_or(back);
    console.answer(done, Some(form));
    Redirect::to(&page).into_response()
}

struct Change<'a> {
    console: &'a Console,
    license: LicenseId,
    action: &'a str,
    form: &'a Form,
}

impl Change<'_> {
    async fn preview(&self, back: &str) -> Result<Response> {
        let before = self.read().await?;
        let (path, body) = self.request(before.version).await?;
        match Confirmation::DryRun.during(self.console.api.post::<_, Value>(&path, &body)).await {
            (_, Some(Stop::DryRun(impact))) => {
                Ok(preview(self.console, &before, &impact, self.action, self.form, back).into_response())
            }
            (answer, _) => answer.and_then(|_| bail!("the cluster returned no preview")),
        }
    }

    async fn apply(&self) -> Result<Notice> {
        let api = &self.console.api;
        let version = self.form.get("version").parse().ok();
        let (path, body) = self.request(version.unwrap_or_default()).await?;
        if path.starts_with("/v1/") {
            let _: Value = api.post(&path, &body).await?;
            return Ok(self.result(&self.read().await?).into());
        }
        let changed: LicenseChanged = match version {
            None => api.post(&path, &body).await?,
            Some(version) => {
                let is_changed = || async { Ok(self.read().await?.version > version) };
                let changed = api.post_unless_changed(&path, &body, version, is_changed).await?;
                changed.context(
                    "the license has changed since the preview, perhaps through this very form; check its timeline before you try again",
                )?
            }
        };
        let mut text = self.result(&changed.license);
        if changed.duplicate {
            text = format!("Nothing needed to change. {text}");
        }
        if changed.code.is_some() {
            text = format!("{text} {NEW_CODE}");
        }
        let page = (self.action == "detach").then(|| format!("/license/{}", self.license));
        Ok(Notice { code: changed.code, warnings: Vec::from_iter(changed.warning), page, ..text.into() })
    }

    async fn read(&self) -> Result<LicenseDetails> {
        self.console.api.get(&format!("/v2/licenses/{}", self.license)).await
    }

    /// The API path and body.
    async fn request(&self, version: LogIndex) -> Result<(String, Value)> {
        let Change { console, license, action, form } = *self;
        let given = |name| Some(form.get(name)).filter(|text| !text.is_empty());
        let date = |name, role| given(name).map(|text| zone().time(text, times::now(), role)).transpose();
        let future = |name, role| given(name).map(|text| future_date(text, role)).transpose();
        let (route, mut body) = match action {
            "pay" => (
                "payments",
                json!({ "reference": form.get("reference"), "starts": date("starts", TimeRole::Start)?, "until": date("until", TimeRole::End)? }),
            ),
            "credit" => {
                let seconds = times::span(form.get("days"), Unit::Days)?;
                ("payments", json!({ "reference": format!("goodwill-{version}"), "credit_seconds": seconds }))
            }
            "top-up" => ("top-up", json!({ "code": given("code"), "code_id": given("code_id") })),
            "refund" => ("refunds", json!({ "reference": form.get("reference") })),
            "hold" => (
                "holds",
                json!({ "name": form.get("name"), "starts": date("starts", TimeRole::Start)?, "until": future("until", TimeRole::Start)? }),
            ),
            "lift" => ("holds/lift", json!({ "name": form.get("name"), "reference": given("reference") })),
            "cancel" => ("cancellation", json!({ "ends": future("until", TimeRole::End)? })),
            "withdraw" => ("cancellation/withdraw", json!({})),
            "undo" => ("undo", json!({ "change": form.get("change").parse::<LogIndex>()? })),
            "plan" => {
                ("plan", json!({ "plan": form.get("plan"), "starts": date("starts", TimeRole::Start)? }))
            }
            "add-ons" => {
                let names = form.get("add_ons").split(',').map(str::trim).filter(|name| !name.is_empty());
                ("add-ons", json!({ "add_ons": Vec::from_iter(names) }))
            }
            "assign" => (
                "device",
                json!({ "device": meant(console, form.get("to")).await?, "swap": given("swap").is_some() }),
            ),
            "detach" => ("detach", json!({ "issue_code": form.get("next") == "code" })),
            "code" => ("code", json!({})),
            "customer" => {
                return Ok((
                    format!("/v2/licenses/{license}/customer"),
                    json!({ "customer": given("customer"), "by": console.by }),
                ));
            }
            "reference" => {
                return Ok((
                    format!("/v1/licenses/{license}/reference"),
                    json!({ "reference": given("reference"), "by": console.by }),
                ));
            }
            // A policy's suspension is not in the ledger.
            "resume" => return Ok((format!("/v1/licenses/{license}/resume"), signature(console, form))),
            _ => bail!("unknown action"),
        };
        body["by"] = json!(console.by);
        body["reason"] = json!(form.get("reason"));
        Ok((format!("/v2/licenses/{license}/{route}"), body))
    }

    fn result(&self, license: &LicenseDetails) -> String {
        let term = term_summary(&license.term);
        match (self.action, &license.next_plan, license.device) {
            ("plan", Some(next), _) => format!("The plan changes to {} at {}.", next.name, next.starts),
            ("plan" | "add-ons", ..) => format!(
                "The plan is {}, with these entitlements: {}.",
                license.plan,
                entitlements_text(&license.entitlements)
            ),
            ("assign", _, Some(device)) => format!("The license was moved to {device}."),
            ("detach", ..) => "The license has no device now, and keeps its ID and its payments.".to_owned(),
            ("code", ..) => "Any earlier code is no longer valid.".to_owned(),
            ("customer" | "reference", ..) => format!("The {} was saved.", self.action),
            ("cancel", ..) => format!("The cancellation was recorded. The license is {term}."),
            ("undo", ..) => format!("The change was undone. The license is {term}."),
            _ => format!("The license is {term}."),
        }
    }
}
