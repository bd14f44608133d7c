//! Handles form submissions. Each handler calls the operator API and redirects to a page that shows the result.

use super::customer_actions;
use super::form::Form;
use super::pages::cases::{SHOWN, cases_address};
use super::pages::licenses::Filter;
use super::pages::parts::address;
use super::{Console, Notice, Shared, device_actions, sale_actions, selection};
use anyhow::{Context as _, Result, bail, ensure};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::Redirect;
use events::case_number::CaseNumber;
use events::ids::{CodeBatchId, DeviceId, FlagId, LicenseId, LogIndex, RolloutId, SourceId};
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::Factor;
use nodes_api::endpoint::Endpoint;
use nodes_api::{
    AdoptRules, BanSource, CASES_MAX, ClearFlag, DecideCases, DecideFlagGroup, DeviceLabel, Done, DropHeld,
    HeldStepsAnswer, IncludeLots, LabelUnits, OrderOperation, RefusedStep, ReleaseHeld, SetBreaker,
    StepDecision, SwitchUpdate, UnbanSource, endpoints,
};
use nodes_client::exit::REFUSED;
use ops_present::exit_code::code_of;
use ops_present::output::joined;
use ops_present::views::cases::{
    PendingDecisions, Selection, group_contents, left_undecided, still_upheld, waiting,
};
use ops_present::views::rules::{adopted_at, in_force};
use projector::{CaseStatus, CaseView};

/// The number of concurrent requests for decisions. A node allows each caller only a few.
const POSTS_AT_ONCE: usize = 8;

pub(super) async fn act(State(console): Shared, Path(what): Path<String>, body: Bytes) -> Redirect {
    let form = Form::read(&body);
    let done = match what.as_str() {
        "order" => order(&console, &form).await.map(Notice::from),
        "label" => label(&console, &form).await.map(Notice::from),
        "license-create" => customer_actions::create_license(&console, &form).await,
        "customer-erase" => customer_actions::erase(&console, &form).await,
        "license-fetch" => device_actions::fetch_license(&console, &form).await,
        "confirm-owner" => device_actions::confirm_owner(&console, &form).await,
        "stolen" => device_actions::mark_stolen(&console, &form).await,
        "found" => device_actions::mark_found(&console, &form).await,
        "bind" => device_actions::change_binding(&console, &form, true).await,
        "unbind" => device_actions::change_binding(&console, &form, false).await,
        "code-apply" => device_actions::apply_code(&console, &form).await,
        "code-replace" => sale_actions::replace_code(&console, &form).await,
        "code-void" => sale_actions::void_code(&console, &form).await,
        "code-restore" => sale_actions::restore_code(&console, &form).await,
        "sale-void" => sale_actions::void_order(&console, &form).await,
        "selection" => selection::change(&console, &form).await,
        "decide" => decide(&console, &form).await.map(Notice::from),
        "flag-group" => decide_group(&console, &form).await,
        "held" => held(&console, &form).await.map(Notice::from),
        "update" => update(&console, &form).await.map(Notice::from),
        "scenarios" => match rules(&console, &form).await {
            Ok(Some(done)) => Ok(done.into()),
            // A 307 redirect makes the browser resubmit the form, so the edited text is kept and tested again.
            Ok(None) => return Redirect::temporary("/scenarios"),
            Err(error) => {
                console.answer(Err(error), Some(form));
                return Redirect::temporary("/scenarios");
            }
        },
        "automation" => automation(&console, &form).await.map(Notice::from),
        "source" => source(&console, &form).await.map(Notice::from),
        _ => Err(anyhow::anyhow!("unknown action")),
    };
    let page = done
        .as_ref()
        .ok()
        .and_then(|notice| notice.page.clone())
        .unwrap_or_else(|| back(&what, &form, done.is_ok()));
    console.answer(done, Some(form));
    Redirect::to(&page)
}

/// The page to redirect to after a form. After a decision on a flag, that is the list of remaining flags.
fn back(what: &str, form: &Form, is_done: bool) -> String {
    if let Ok(device) = form.get("device").parse::<DeviceId>() {
        return format!("/device/{device}");
    }
    if let Ok(case) = form.get("case_page").parse::<CaseNumber>() {
        return format!("/case/{case}");
    }
    if let Ok(license) = form.get("customer_of").parse::<LicenseId>() {
        return format!("/customer/{license}");
    }
    if let Some(filter) = form.all("filter").next() {
        return Filter::read(filter).address();
    }
    if let Ok(code) = form.get("sale").parse::<LicenseId>() {
        return format!("/sale/{code}");
    }
    if let Ok(batch) = form.get("batch").parse::<CodeBatchId>() {
        return format!("/batch/{batch}");
    }
    if let Ok(code) = form.get("code_id").parse::<LicenseId>() {
        return format!("/code/{code}");
    }
    match (what, form.get("form").parse::<FlagId>()) {
        (_, Ok(flag)) if !is_done => format!("/flag/{flag}"),
        ("flag-group", _) if is_done => "/cases".to_owned(),
        ("decide" | "held" | "flag-group", _) => {
            cases_address(&[("rule", form.get("rule")), ("list", form.get("list"))])
        }
        ("update", _) => match form.get("rollout").parse::<RolloutId>() {
            Ok(rollout) => format!("/rollouts/{rollout}"),
            Err(_) => "/rollouts".to_owned(),
        },
        ("license-create", _) => "/customers".to_owned(),
        ("scenarios", _) => "/scenarios".to_owned(),
        ("source", _) => address("/device", [("source", form.get("source"))]),
        _ => "/".to_owned(),
    }
}

async fn order(console: &Console, form: &Form) -> Result<String> {
    let device = device(form)?;
    let (kind, factors) = match form.get("kind") {
        "challenge-code" => ("challenge", vec![Factor::Code]),
        kind => (kind, Vec::new()),
    };
    let (by, reason) = signature(console, form);
    let body = OrderOperation {
        kind: kind.parse().map_err(anyhow::Error::msg)?,
        by,
        reason,
        for_seconds: None,
        factors,
    };
    let done = console.api.post(endpoints::ORDER_DEVICE.at(device), &body).await?;
    Ok(match done.directive {
        Some(_) => format!("The {kind} command was recorded. The device applies it at its next heartbeat."),
        None if kind == "challenge" => "The device will be challenged at its next heartbeat.".to_owned(),
        None => format!("The {kind} command was applied."),
    })
}

async fn label(console: &Console, form: &Form) -> Result<String> {
    let label = Some(form.get("label")).filter(|label| !label.is_empty()).map(ToOwned::to_owned);
    let labels = vec![DeviceLabel { device: device(form)?, label }];
    console.api.post(endpoints::LABEL_DEVICES, &LabelUnits { labels, by: Some(console.by.clone()) }).await?;
    Ok("The label was saved.".to_owned())
}

async fn decide(console: &Console, form: &Form) -> Result<String> {
    let decision = form.get("decision");
    let (by, reason) = signature(console, form);
    let mut cases = form.all("case").map(str::parse).collect::<Result<Vec<CaseNumber>, _>>()?;
    let mut flags = form.all("flag").map(str::parse).collect::<Result<Vec<FlagId>, _>>()?;
    if !form.get("every").is_empty() {
        // A user who selects "All" and then unchecks a case does not want that case decided.
        let selected = cases.len() + flags.len();
        ensure!(
            selected == 0 || selected == SHOWN,
            "nothing was decided: “All” is selected, but only {selected} of the {SHOWN} cases on this page are checked; check the rest, or clear “All”"
        );
        (cases, flags) = every(console, form).await?;
    }
    ensure!(!cases.is_empty() || !flags.is_empty(), "select at least one case");
    match decision {
        "upheld" | "reversed" => {
            let decision = if decision == "upheld" { Decision::Upheld } else { Decision::Reversed };
            let mut request = DecideCases { cases: Vec::new(), decision, by, reason };
            let mut refused = Vec::new();
            for some in cases.chunks(CASES_MAX) {
                request.cases = some.to_vec();
                let decided = console.api.post(endpoints::DECIDE_CASES, &request).await?.cases;
                refused.extend(
                    decided.into_iter().filter_map(|it| Some(format!("{}: {}", it.case, it.refused?))),
                );
            }
            ensure!(refused.is_empty(), "some cases were not decided: {}", refused.join("; "));
        }
        "approve" => {
            post_each(console, endpoints::APPROVE_STEP, &cases, &StepDecision { by, reason }).await?
        }
        "reject" => post_each(console, endpoints::REJECT_STEP, &cases, &StepDecision { by, reason }).await?,
        "confirm" => post_each(console, endpoints::CONFIRM_FLAG, &flags, &ClearFlag { by, reason }).await?,
        "clear" => post_each(console, endpoints::CLEAR_FLAG, &flags, &ClearFlag { by, reason }).await?,
        // A flag that is confirmed before it is closed counts as a true positive.
        "settle" => {
            let request = ClearFlag { by, reason };
            post_each(console, endpoints::CONFIRM_FLAG, &flags, &request).await?;
            post_each(console, endpoints::CLEAR_FLAG, &flags, &request).await?;
        }
        _ => bail!("choose one of the buttons"),
    }
    Ok(format!("{} decided.", cases.len() + flags.len()))
}

async fn decide_group(console: &Console, form: &Form) -> Result<Notice> {
    let (decision, verb) = match form.get("decision") {
        "reversed" => (Decision::Reversed, "Closed"),
        "upheld" => (Decision::Upheld, "Confirmed"),
        _ => bail!("choose one of the buttons"),
    };
    let request = DecideFlagGroup {
        rule: form.get("rule").to_owned(),
        through: form.get("through").parse().context("the form has no log index")?,
        decision,
        by: console.by.clone(),
        reason: form.get("reason").to_owned(),
    };
    let decided = console.api.post(endpoints::DECIDE_FLAG_GROUP, &request).await?;
    let mut warnings = Vec::from_iter(left_undecided(&decided));
    if decision == Decision::Reversed {
        let upheld = still_upheld(&console.api, &request.rule).await.context("the flags were closed")?;
        let cases = joined(upheld.iter().map(|case| case.case), ", ");
        warnings.extend((!upheld.is_empty()).then(|| {
            format!(
                "an earlier decision keeps these cases in force, until you reinstate their devices: {cases}"
            )
        }));
    }
    Ok(Notice { warnings, ..format!("{verb} {}.", group_contents(&decided.group)).into() })
}

/// All cases or flags that were in a list when the page was rendered. Fails if there are more than the page counted.
async fn every(console: &Console, form: &Form) -> Result<(Vec<CaseNumber>, Vec<FlagId>)> {
    let newest: LogIndex = form.get("newest").parse().context("the form has no log index")?;
    let counted: usize = form.get("count").parse().context("the form has no item count")?;
    let selection = Selection { rule: form.get("rule"), except_groups: "" };
    let PendingDecisions { mut cases, flags: mut findings, .. } = waiting(&console.api, selection).await?;
    let list = form.get("every");
    ensure!(["asking", "taken", "findings"].contains(&list), "unknown list");
    let list_of = |case: &CaseView| if case.standing == CaseStatus::Asks { "asking" } else { "taken" };
    cases.retain(|case| case.opened <= newest && list_of(case) == list);
    findings.retain(|flag| flag.raised <= newest && list == "findings");
    ensure!(
        cases.len() + findings.len() <= counted,
        "nothing was decided: new cases were opened after this page was loaded; review them first"
    );
    let cases = cases.iter().map(|case| case.case).collect();
    Ok((cases, findings.iter().map(|flag| flag.id).collect()))
}

/// Posts the decision for each ID. A rejection does not stop the remaining requests.
async fn post_each<I: std::fmt::Display, B: serde::Serialize>(
    console: &Console,
    endpoint: Endpoint<I, B, Done>,
    ids: &[I],
    body: &B,
) -> Result<()> {
    let (mut done, mut failed) = (0, None);
    for some in ids.chunks(POSTS_AT_ONCE) {
        let posts = some.iter().map(|id| console.api.post(endpoint.at(id), body));
        for answer in futures::future::join_all(posts).await {
            match answer {
                Ok(_) => done += 1,
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // If no node responds, the remaining requests would only time out too.
        if failed.as_ref().is_some_and(|error| code_of(error) != REFUSED) {
            break;
        }
    }
    match failed {
        None => Ok(()),
        Some(error) if ids.len() == 1 => Err(error),
        Some(error) => Err(error.context(format!("only {done} of {} were decided", ids.len()))),
    }
}

/// Releases or drops only the held steps that the form lists, so that the operator has seen each of them.
async fn held(console: &Console, form: &Form) -> Result<String> {
    let flags = form.all("flag").map(str::parse).collect::<Result<Vec<FlagId>, _>>()?;
    ensure!(!flags.is_empty(), "select at least one step");
    let (by, reason) = (console.by.clone(), form.get("reason").to_owned());
    let (answered, said): (HeldStepsAnswer, _) = match form.get("do") {
        "release" => {
            let request = ReleaseHeld { flags, policy: None, by, reason };
            (console.api.post(endpoints::RELEASE_HELD, &request).await?, "released")
        }
        "drop" => {
            let request = DropHeld { flags, by, reason };
            (console.api.post(endpoints::DROP_HELD, &request).await?, "dropped")
        }
        _ => bail!("choose one of the buttons"),
    };
    let HeldStepsAnswer { done, refused, .. } = answered;
    let why: Vec<_> = refused.iter().map(|RefusedStep { flag, why }| format!("{flag}: {why}")).collect();
    ensure!(why.is_empty(), "{} {said}, {} refused: {}", done.len(), why.len(), why.join("; "));
    Ok(format!("{} {said}.", done.len()))
}

async fn update(console: &Console, form: &Form) -> Result<String> {
    let (rollout, what) = (form.get("rollout").parse::<RolloutId>()?, form.get("do"));
    let (by, reason) = signature(console, form);
    if let Some(lot) = form.all("include").next() {
        let body = IncludeLots { lots: vec![lot.parse()?], by, reason };
        console.api.post(endpoints::INCLUDE_LOTS.at(rollout), &body).await?;
        return Ok("The lot's devices now receive the offer.".to_owned());
    }
    let (endpoint, done) = match what {
        "start" => (endpoints::PUSH_UPDATE, "The first phase has started."),
        "pause" => (endpoints::PAUSE_UPDATE, "The rollout is paused. No more devices receive the offer."),
        "resume" => (endpoints::RESUME_UPDATE, "The rollout was resumed, and its current phase starts over."),
        "abort" => (endpoints::ABORT_UPDATE, "The rollout was aborted. Devices no longer receive the offer."),
        "retry" => (endpoints::RETRY_UPDATE, "Devices that failed will receive the offer again."),
        "push" => (endpoints::PUSH_UPDATE, "The next phase has started."),
        _ => bail!("choose one of the buttons"),
    };
    if matches!(what, "push" | "start") {
        let now = console.api.get(endpoints::SHOW_UPDATE.at(rollout)).await?;
        ensure!(
            form.get("phase") == now.phase.to_string() && now.scheduled == (what == "start"),
            "nothing was changed: phase {} started after this page was loaded",
            now.phase
        );
    }
    console.api.post(endpoint.at(rollout), &SwitchUpdate { by, reason }).await?;
    Ok(done.to_owned())
}

/// Stops or resumes automation.
async fn automation(console: &Console, form: &Form) -> Result<String> {
    let (endpoint, said) = match form.get("do") {
        "trip" => (
            endpoints::TRIP_BREAKER,
            "Automation is stopped. It still raises flags, but does not restrict devices.",
        ),
        "reset" => (endpoints::RESET_BREAKER, "Automation was resumed."),
        _ => bail!("choose one of the buttons"),
    };
    let (by, reason) = signature(console, form);
    console.api.post(endpoint, &SetBreaker { by, reason }).await?;
    Ok(said.to_owned())
}

async fn source(console: &Console, form: &Form) -> Result<String> {
    let source: SourceId = form.get("source").parse().context("the form has no valid source")?;
    let (by, reason) = signature(console, form);
    let (done, said) = match form.get("do") {
        "ban" => {
            // An empty value means a permanent ban.
            let lasts = Some(form.get("lasts")).filter(|text| !text.is_empty());
            let for_seconds = lasts.map(str::parse).transpose().context("invalid ban duration")?;
            let done =
                console.api.post(endpoints::BAN.at(&source), &BanSource { by, reason, for_seconds }).await?;
            (done, format!("The source {source} is banned. Its devices can no longer connect."))
        }
        "unban" => {
            let done = console.api.post(endpoints::UNBAN.at(&source), &UnbanSource { by, reason }).await?;
            (done, format!("The ban was lifted. The source {source} can connect again."))
        }
        _ => bail!("choose one of the buttons"),
    };
    Ok(said + &done.warning.map_or_else(String::new, |warning| format!(" Warning: {warning}.")))
}

/// Returns `None` if someone adopted other rules after the page was rendered.
async fn rules(console: &Console, form: &Form) -> Result<Option<String>> {
    let (by, reason) = signature(console, form);
    let body = AdoptRules { text: form.get("text").to_owned(), by, reason };
    let since: LogIndex = form.get("since").parse().context("the form has no log index")?;
    let is_changed = || async { Ok(adopted_at(&in_force(&console.api).await?) > since) };
    let done: Option<Done> =
        console.api.post_unless_changed(endpoints::ADOPT_RULES, &body, since, is_changed).await?;
    Ok(done.map(|done| format!("The rules are active from log index {}.", done.index)))
}

pub(super) fn device(form: &Form) -> Result<DeviceId> {
    form.get("device").parse().context("the form has no valid device ID")
}

/// The author and the reason of a change.
pub(super) fn signature<Author: From<String>>(console: &Console, form: &Form) -> (Author, String) {
    (console.by.clone().into(), form.get("reason").to_owned())
}
