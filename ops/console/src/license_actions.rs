//! Handles the forms about one license. A change of its time or entitlements is previewed before it is made.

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
use events::ids::{DeviceId, LicenseId, LogIndex};
use nodes_api::billing::{
    AssignDevice, DetachDevice, LicenseChanged, LiftHold, PlaceHold, RecordPayment, RefundPayment,
    SelectPlan, SetAddOns, SetCancellation, SetCustomer,
};
use nodes_api::endpoint::Endpoint;
use nodes_api::{
    PlainCode, ReferToLicense, ReissueLicense, SwitchLicense, UndoLicenseChange, UseCode, endpoints,
};
use nodes_client::confirmation::{Confirmation, Stop};
use ops_present::times::{self, TimeRole, Unit};
use ops_present::views::ledger::term_summary;
use ops_present::views::sales::entitlements_text;
use projector::view::{HoldView, LicenseDetails};

pub(super) const NEW_CODE: &str = "Read or send the new code to the customer. It is shown only once";
const PREVIEWED: [&str; 13] = [
    "pay", "extend", "pause", "add-ons", "plan", "credit", "top-up", "refund", "hold", "lift", "cancel",
    "withdraw", "undo",
];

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
        match Confirmation::DryRun.during(Box::pin(self.send(before.version))).await {
            (_, Some(Stop::DryRun(impact))) => {
                Ok(preview(self.console, &before, &impact, self.action, self.form, back).into_response())
            }
            (answer, _) => answer.and_then(|_| bail!("the cluster returned no preview")),
        }
    }

    async fn apply(&self) -> Result<Notice> {
        let Some(changed) = Box::pin(self.send(self.previewed_version().unwrap_or_default())).await? else {
            return Ok(self.result(&self.read().await?).into());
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
        self.console.api.get(endpoints::SHOW_LICENSE_DETAILS.at(self.license)).await
    }

    async fn chosen_hold(&self) -> Result<HoldView> {
        let mut holds = self.read().await?.holds.into_iter();
        holds
            .rfind(|hold| hold.is_open() && self.form.get("hold").parse() == Ok(hold.index))
            .context("this suspension or pause has already ended")
    }

    fn previewed_version(&self) -> Option<LogIndex> {
        self.form.get("version").parse().ok()
    }

    async fn post<B: serde::Serialize>(
        &self,
        endpoint: Endpoint<LicenseId, B, LicenseChanged>,
        body: B,
    ) -> Result<LicenseChanged> {
        let api = &self.console.api;
        let target = endpoint.at(self.license);
        let Some(version) = self.previewed_version() else { return api.post(target, &body).await };
        let is_changed = || async { Ok(self.read().await?.version > version) };
        api.post_unless_changed(target, &body, version, is_changed).await?.context(
            "the license has changed since the preview, perhaps through this very form; check its timeline before you try again",
        )
    }

    /// Returns `None` after a request of API version 1, whose response lacks the license's details.
    async fn send(&self, version: LogIndex) -> Result<Option<LicenseChanged>> {
        let Change { console, license, action, form } = *self;
        let given = |name| Some(form.get(name)).filter(|text| !text.is_empty());
        let date = |name, role| given(name).map(|text| zone().time(text, times::now(), role)).transpose();
        let future = |name, role| given(name).map(|text| future_date(text, role)).transpose();
        let text = |name| form.get(name).to_owned();
        let optional = |name| given(name).map(str::to_owned);
        let starts = date("starts", TimeRole::Start)?;
        let (by, reason) = signature(console, form);
        let changed = match action {
            "pay" | "extend" | "credit" => {
                let (reference, credit_seconds) = match action {
                    "pay" => (text("reference"), None),
                    "extend" => (format!("extension-{version}"), None),
                    _ => (format!("goodwill-{version}"), Some(times::span(form.get("days"), Unit::Days)?)),
                };
                let goodwill = action == "extend";
                let until =
                    if goodwill { future("until", TimeRole::End)? } else { date("until", TimeRole::End)? };
                let payment = RecordPayment {
                    reference,
                    starts,
                    until,
                    endless: false,
                    credit_seconds,
                    plan: None,
                    goodwill,
                    trial: false,
                    by,
                    reason,
                };
                self.post(endpoints::RECORD_PAYMENT, payment).await
            }
            "top-up" => {
                let code = optional("code").map(|code| PlainCode(code.into()));
                let code_id = given("code_id").map(str::parse).transpose()?;
                self.post(endpoints::REDEEM_CODE, UseCode { code, code_id, by, reason }).await
            }
            "refund" => {
                self.post(
                    endpoints::REFUND_PAYMENT,
                    RefundPayment { reference: text("reference"), by, reason },
                )
                .await
            }
            "hold" => {
                let until = future("until", TimeRole::Start)?;
                let hold = PlaceHold { name: text("name"), reference: None, starts, until, by, reason };
                self.post(endpoints::PLACE_HOLD, hold).await
            }
            "pause" => {
                // A pause replaces only one that has the same reference.
                let (reference, starts) = match given("hold") {
                    Some(_) => self.chosen_hold().await.map(|hold| (hold.reference, Some(hold.starts)))?,
                    None => (Some(format!("pause-{version}")), starts),
                };
                let until = future("until", TimeRole::Start)?;
                self.post(
                    endpoints::PLACE_HOLD,
                    PlaceHold { name: "pause".to_owned(), reference, starts, until, by, reason },
                )
                .await
            }
            "lift" => {
                let HoldView { name, reference, index, .. } = self.chosen_hold().await?;
                // The index needs feature level 14, so it is sent only if the name is ambiguous.
                let namesakes =
                    self.read().await?.holds.iter().filter(|it| it.is_open() && it.name == name).count();
                let hold = LiftHold { name, index: (namesakes > 1).then_some(index), reference, by, reason };
                self.post(endpoints::LIFT_HOLD, hold).await
            }
            "cancel" => {
                let ends = future("until", TimeRole::End)?;
                let at_period_end = given("at_period_end").is_some();
                self.post(endpoints::SET_CANCELLATION, SetCancellation { ends, at_period_end, by, reason })
                    .await
            }
            "withdraw" => self.post(endpoints::WITHDRAW_CANCELLATION, SwitchLicense { by, reason }).await,
            "undo" => {
                let change = form.get("change").parse()?;
                self.post(endpoints::UNDO_LEDGER_CHANGE, UndoLicenseChange { change, by, reason }).await
            }
            "plan" => {
                self.post(endpoints::SELECT_PLAN, SelectPlan { plan: text("plan"), starts, by, reason }).await
            }
            "add-ons" => {
                let names = form.get("add_ons").split(',').map(str::trim).filter(|name| !name.is_empty());
                let add_ons = names.map(str::to_owned).collect();
                self.post(
                    endpoints::SET_ADD_ONS,
                    SetAddOns { add_ons, until: date("until", TimeRole::End)?, by, reason },
                )
                .await
            }
            "assign" => {
                let device = meant(console, form.get("to")).await?.to_string();
                let swap = given("swap").is_some();
                self.post(endpoints::ASSIGN_DEVICE, AssignDevice { device, swap, by, reason }).await
            }
            "detach" => {
                let issue_code = form.get("next") == "code";
                self.post(endpoints::DETACH_DEVICE, DetachDevice { issue_code, by, reason }).await
            }
            "code" => {
                self.post(endpoints::ISSUE_LICENSE_CODE, ReissueLicense { code: None, by, reason }).await
            }
            "customer" => {
                self.post(endpoints::SET_CUSTOMER, SetCustomer { customer: optional("customer"), by }).await
            }
            "reference" => {
                let request = ReferToLicense { reference: optional("reference"), by };
                return console
                    .api
                    .post(endpoints::REFER_TO_LICENSE.at(license), &request)
                    .await
                    .map(|_| None);
            }
            // A policy's suspension is not among the holds.
            "resume" => {
                let hold =
                    LiftHold { name: "suspension".to_owned(), index: None, reference: None, by, reason };
                self.post(endpoints::LIFT_HOLD, hold).await
            }
            _ => bail!("unknown action"),
        };
        changed.map(Some)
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
