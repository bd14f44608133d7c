//! Handles the forms that create plans and issue codes.
//!
//! The form for codes contains a random idempotency key. Sending it again returns the same codes, which is also how they
//! are downloaded, so the console stores no code after it has shown it.

use super::actions::signature;
use super::form::Form;
use super::pages::csv_file::attachment;
use super::{Console, Notice, Shared};
use anyhow::{Context as _, Result, bail, ensure};
use axum::body::Bytes;
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use events::vocabulary::license::Plan;
use nodes_api::billing::DefinePlan;
use nodes_api::{CodesDone, IssueCodes, RefusalCode, endpoints};
use nodes_client::confirmation::is_number;
use nodes_client::exit::refusal_of;
use ops_present::output::counted;
use ops_present::times::{self, Unit};
use ops_present::uploads::top_up_of;
use ops_present::views::sales::DEFAULT_RESELLER;
use projector::names::same;
use provisioning::codes::{IssuedCodes, SaleTerms, TopUpKind};
use std::collections::BTreeSet;

/// The most codes that a node generates for one request.
const CODES_MAX: u32 = 1_000;
/// The field with the idempotency key, and the key's size before it is encoded as hexadecimal digits.
pub(super) const KEY: &str = "key";
pub(super) const KEY_BYTES: usize = 16;

pub(super) async fn issue_codes(State(console): Shared, body: Bytes) -> Response {
    let form = Form::read(&body);
    issue(&console, &form).await.unwrap_or_else(|error| {
        // The form keeps its key, because a request without a response may have been applied.
        if refusal_of(&error) == Some(RefusalCode::KeyReused) {
            let why =
                "this form has already issued codes on other terms; send it again to issue another batch";
            let without_key = form.fields().iter().filter(|(name, _)| name != KEY).cloned().collect();
            console.answer(Err(anyhow::anyhow!(why)), Some(without_key));
        } else {
            console.answer(Err(error), Some(form));
        }
        Redirect::to("/sales").into_response()
    })
}

async fn issue(console: &Console, form: &Form) -> Result<Response> {
    let key = form.get(KEY);
    // Codes are derived from the key, so it must not be guessable.
    ensure!(key.len() == 2 * KEY_BYTES, "the form is incomplete; reload the page");
    let count = (1..=CODES_MAX).find(|count| is_number(form.get("count"), *count));
    let count = count.context("enter 1 to 1,000 codes; for more, use `muster code issue`")?;
    let top_up = match form.get("kind") {
        "top-up" => Some(TopUpKind::OwnPlan),
        "same-plan" => Some(TopUpKind::SamePlan),
        _ => None,
    };
    let sold = sale_terms(console, form).await?;
    ensure!(
        top_up.is_none() || sold.plan.term_seconds > 0,
        "a top-up code needs a term, which is the time that it adds"
    );
    let request = IssueCodes {
        batch: None,
        plan: sold.plan.clone(),
        reseller: sold.reseller.clone(),
        codes: Vec::new(),
        count: Some(count),
        reference: given(form, "order").map(str::to_owned),
        top_up: top_up.map(top_up_of),
    };
    let CodesDone { batch, codes, duplicate, warning, .. } =
        console.api.post_with_key(endpoints::ISSUE_CODES, &request, key).await?;
    if given(form, "download").is_some() {
        let codes = codes.iter().map(|code| code.0.parse()).collect::<Result<_, _>>()?;
        let file = IssuedCodes { batch, sold, codes, top_up }.to_csv(false)?;
        return Ok(attachment(&format!("codes-{batch}"), file.to_vec()));
    }
    let amount = counted(codes.len(), "code");
    let text = match duplicate {
        true => format!("This form had already issued {amount}, so no others were issued."),
        false => format!("Issued {amount}."),
    };
    let warnings = Vec::from_iter(warning);
    console.answer(Ok(Notice { issued: Some((codes, form.clone())), warnings, ..text.into() }), None);
    Ok(Redirect::to(&format!("/batch/{batch}")).into_response())
}

async fn sale_terms(console: &Console, form: &Form) -> Result<SaleTerms> {
    let term_seconds = times::span(form.get("term"), Unit::Days).context("invalid term")?;
    let now = times::now();
    let end = times::plausible(now.plus_millis(term_seconds.saturating_mul(1_000)), now, true)?;
    if let Some(warning) = times::far_off_warning(end, now) {
        bail!("{warning}; for licenses that never end, enter 0 as the term");
    }
    let catalog = console.api.get(endpoints::LIST_PLANS).await?.plans;
    let plan =
        catalog.into_iter().find(|plan| same(&plan.name, form.get("plan"))).context("choose a plan")?;
    Ok(SaleTerms {
        // Codes without entitlements of their own get those of their plan.
        plan: Plan {
            name: plan.name,
            entitlements: Vec::new(),
            term_seconds,
            lease_seconds: plan.lease_seconds,
        },
        reseller: given(form, "reseller").unwrap_or(DEFAULT_RESELLER).to_owned(),
    })
}

pub(super) async fn create_plan(State(console): Shared, body: Bytes) -> Redirect {
    let form = Form::read(&body);
    let done = define_new_plan(&console, &form).await;
    console.answer(done, Some(form));
    Redirect::to("/plans")
}

async fn define_new_plan(console: &Console, form: &Form) -> Result<Notice> {
    let name = form.get("name");
    let entitlements =
        form.get("entitlements").split([',', ';', '，']).map(str::trim).filter(|it| !it.is_empty());
    let entitlements: BTreeSet<String> = entitlements.map(str::to_owned).collect();
    let lease_seconds = seconds(form, "lease", Unit::Hours).context("invalid offline period")?;
    let grace_seconds = seconds(form, "grace", Unit::Days).context("invalid grace period")?;
    // The same request edits an existing plan, with all of its licenses.
    let catalog = console.api.get(endpoints::LIST_PLANS).await?.plans;
    if let Some(plan) = catalog.iter().find(|plan| same(&plan.name, name)) {
        let is_repeated = BTreeSet::from_iter(plan.entitlements.iter().cloned()) == entitlements
            && lease_seconds.is_none_or(|seconds| seconds == plan.lease_seconds)
            && grace_seconds.is_none_or(|seconds| seconds == plan.grace_seconds);
        ensure!(
            is_repeated,
            "a plan with this name exists; choose another name, or edit it with `muster plan set`"
        );
        return Ok("This plan already exists, so nothing changed.".to_owned().into());
    }
    let (by, reason) = signature(console, form);
    let entitlements = entitlements.into_iter().collect();
    let request =
        DefinePlan { name: name.to_owned(), entitlements, lease_seconds, grace_seconds, by, reason };
    let done = console.api.post(endpoints::DEFINE_PLAN, &request).await?;
    let mut notice = Notice::from("The plan was created.".to_owned());
    notice.warnings.extend(done.warning);
    if request.entitlements.is_empty() {
        let warning = "the plan has no entitlements, so its licenses cannot play anything that needs one";
        notice.warnings.push(warning.to_owned());
    }
    Ok(notice)
}

fn given<'a>(form: &'a Form, name: &str) -> Option<&'a str> {
    Some(form.get(name)).filter(|text| !text.is_empty())
}

/// An optional duration, in which a plain number counts in `unit`.
fn seconds(form: &Form, name: &str, unit: Unit) -> Result<Option<u32>> {
    given(form, name)
        .map(|text| u32::try_from(times::span(text, unit)?).ok().context("it is too long"))
        .transpose()
}
