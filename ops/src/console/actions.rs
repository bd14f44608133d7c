//! Handles form submissions. Each handler calls the operator API and redirects to a page that shows the result.

use super::form::Form;
use super::pages::cases::SHOWN;
use super::pages::parts::address;
use super::{Console, Notice, Shared, device_actions, sale_actions};
use anyhow::{Context as _, Result, bail, ensure};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::Redirect;
use control::exit_code::code_of;
use control::views::cases::{Selection, group_contents, left_undecided, undecided_items};
use control::views::scenarios::{adopted_at, in_force};
use events::ids::{CodeBatchId, DeviceId, FlagId, LicenseId, LogIndex, RolloutId, SourceId};
use events::vocabulary::policy::Decision;
use nodes_api::{
    DecideFlagGroup, DecidedFlagGroup, DeviceLabel, Done, DropHeld, HeldStepsAnswer, LabelUnits, OrderAnswer,
    RefusedStep, ReleaseHeld, UpdateDone,
};
use nodes_client::exit::REFUSED;
use projector::view::RolloutView;
use projector::{CaseStatus, CaseView};
use serde_json::{Value, json};

/// The number of concurrent requests for decisions. A node allows each caller only a few.
const POSTS_AT_ONCE: usize = 8;
/// The maximum number of cases that a node decides in one request.
const CASES_AT_ONCE: usize = 1000;

pub(super) async fn act(State(console): Shared, Path(what): Path<String>, body: Bytes) -> Redirect {
    let form = Form::read(&body);
    let done = match what.as_str() {
        "order" => order(&console, &form).await.map(Notice::from),
        "label" => label(&console, &form).await.map(Notice::from),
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
        "selection" => sale_actions::change_selection(&console, &form).await,
        "decide" => decide(&console, &form).await.map(Notice::from),
        "flag-group" => decide_group(&console, &form).await,
        "held" => held(&console, &form).await.map(Notice::from),
        "update" => update(&console, &form).await.map(Notice::from),
        "scenarios" => match scenarios(&console, &form).await {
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
        ("decide" | "held" | "flag-group", _) => "/cases".to_owned(),
        ("update", _) => match form.get("rollout").parse::<RolloutId>() {
            Ok(rollout) => format!("/rollouts/{rollout}"),
            Err(_) => "/rollouts".to_owned(),
        },
        ("scenarios", _) => "/scenarios".to_owned(),
        ("source", _) => address("/device", [("source", form.get("source"))]),
        _ => "/".to_owned(),
    }
}

async fn order(console: &Console, form: &Form) -> Result<String> {
    let device = device(form)?;
    let (kind, factors) = match form.get("kind") {
        "challenge-code" => ("challenge", Some(["code"])),
        kind => (kind, None),
    };
    let mut body = json!({ "kind": kind, "by": console.by, "reason": form.get("reason") });
    if let Some(factors) = factors {
        body["factors"] = json!(factors);
    }
    let done: OrderAnswer = console.api.post(&format!("/v1/devices/{device}/operations"), &body).await?;
    Ok(match done.directive {
        Some(_) => format!("The {kind} command was recorded. The device applies it at its next heartbeat."),
        None if kind == "challenge" => "The device will be challenged at its next heartbeat.".to_owned(),
        None => format!("The {kind} command was applied."),
    })
}

async fn label(console: &Console, form: &Form) -> Result<String> {
    let label = Some(form.get("label")).filter(|label| !label.is_empty()).map(ToOwned::to_owned);
    let labels = vec![DeviceLabel { device: device(form)?, label }];
    let _: Done =
        console.api.post("/v1/labels", &LabelUnits { labels, by: Some(console.by.clone()) }).await?;
    Ok("The label was saved.".to_owned())
}

async fn decide(console: &Console, form: &Form) -> Result<String> {
    let (decision, reason, body) = (form.get("decision"), form.get("reason"), signature(console, form));
    let is_number = |case: &&str| case.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
    let mut cases: Vec<String> = form.all("case").filter(is_number).map(ToOwned::to_owned).collect();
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
            let mut answers: Vec<Value> = Vec::new();
            for some in cases.chunks(CASES_AT_ONCE) {
                let body = json!({ "cases": some, "decision": decision, "by": console.by, "reason": reason });
                answers.push(console.api.post("/v1/cases/decide", &body).await?);
            }
            answers.iter().try_for_each(refused_cases)?;
        }
        "approve" | "reject" => {
            let paths: Vec<_> = cases.iter().map(|case| format!("/v1/cases/{case}/{decision}")).collect();
            post_each(console, &paths, &body).await?;
        }
        "confirm" | "clear" | "settle" => {
            let acts: &[&str] = match decision {
                // A flag that is confirmed before it is closed counts as a true positive.
                "settle" => &["confirm", "clear"],
                "confirm" => &["confirm"],
                _ => &["clear"],
            };
            for act in acts {
                let paths: Vec<_> = flags.iter().map(|flag| format!("/v1/flags/{flag}/{act}")).collect();
                post_each(console, &paths, &body).await?;
            }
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
    let decided: DecidedFlagGroup = console.api.post("/v1/flag-groups/decide", &request).await?;
    let warnings = left_undecided(&decided).into_iter().collect();
    Ok(Notice { warnings, ..format!("{verb} {}.", group_contents(&decided.group)).into() })
}

/// All cases or flags that were in a list when the page was rendered. Fails if there are more than the page counted.
async fn every(console: &Console, form: &Form) -> Result<(Vec<String>, Vec<FlagId>)> {
    let newest: LogIndex = form.get("newest").parse().context("the form has no log index")?;
    let counted: usize = form.get("count").parse().context("the form has no item count")?;
    let selection = Selection { kind: form.get("kind"), except_groups: form.get("except_groups") };
    let (mut cases, mut findings) = undecided_items(&console.api, selection).await?;
    let list = form.get("every");
    ensure!(["asking", "taken", "findings"].contains(&list), "unknown list");
    let list_of = |case: &CaseView| if case.standing == CaseStatus::Asks { "asking" } else { "taken" };
    cases.retain(|case| case.opened <= newest && list_of(case) == list);
    findings.retain(|flag| flag.raised <= newest && list == "findings");
    ensure!(
        cases.len() + findings.len() <= counted,
        "nothing was decided: new cases were opened after this page was loaded; review them first"
    );
    let cases = cases.iter().map(|case| case.case.to_string()).collect();
    Ok((cases, findings.iter().map(|flag| flag.id).collect()))
}

/// Posts the decision to each path. A rejection does not stop the remaining requests.
async fn post_each(console: &Console, paths: &[String], body: &Value) -> Result<()> {
    let (mut done, mut failed) = (0, None);
    for some in paths.chunks(POSTS_AT_ONCE) {
        let posts = some.iter().map(|path| console.api.post::<_, Done>(path, body));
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
        Some(error) if paths.len() == 1 => Err(error),
        Some(error) => Err(error.context(format!("only {done} of {} were decided", paths.len()))),
    }
}

/// Fails if any case was rejected. The response has one result per case.
fn refused_cases(done: &Value) -> Result<()> {
    let cases = done["cases"].as_array().map(Vec::as_slice).unwrap_or_default();
    let refused =
        cases.iter().filter_map(|case| Some(format!("{}: {}", case["case"], case["refused"].as_str()?)));
    let refused: Vec<_> = refused.collect();
    ensure!(refused.is_empty(), "some cases were not decided: {}", refused.join("; "));
    Ok(())
}

/// Releases or drops only the held steps that the form lists, so that the operator has seen each of them.
async fn held(console: &Console, form: &Form) -> Result<String> {
    let flags = form.all("flag").map(str::parse).collect::<Result<Vec<FlagId>, _>>()?;
    ensure!(!flags.is_empty(), "select at least one step");
    let (by, reason) = (console.by.clone(), form.get("reason").to_owned());
    let (answered, said): (HeldStepsAnswer, _) = match form.get("do") {
        "release" => {
            let request = ReleaseHeld { flags, policy: None, by, reason };
            (console.api.post("/v1/operations/held/release", &request).await?, "released")
        }
        "drop" => {
            let request = DropHeld { flags, by, reason };
            (console.api.post("/v1/operations/held/drop", &request).await?, "dropped")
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
    let done = match what {
        "pause" => "The rollout is paused. No more devices receive the offer.",
        "resume" => "The rollout was resumed, and its current phase starts over.",
        "abort" => "The rollout was aborted. Devices no longer receive the offer.",
        "retry" => "Devices that failed will receive the offer again.",
        "push" => "The next phase has started.",
        _ => bail!("choose one of the buttons"),
    };
    if what == "push" {
        let now: RolloutView = console.api.get(&format!("/v1/updates/{rollout}")).await?;
        ensure!(
            form.get("phase") == now.phase.to_string(),
            "nothing was changed: phase {} started after this page was loaded",
            now.phase
        );
    }
    let body = signature(console, form);
    let _: UpdateDone = console.api.post(&format!("/v1/updates/{rollout}/{what}"), &body).await?;
    Ok(done.to_owned())
}

/// Stops or resumes automation.
async fn automation(console: &Console, form: &Form) -> Result<String> {
    let (what, said) = match form.get("do") {
        "trip" => ("trip", "Automation is stopped. It still raises flags, but does not restrict devices."),
        "reset" => ("reset", "Automation was resumed."),
        _ => bail!("choose one of the buttons"),
    };
    let body = signature(console, form);
    let _: Done = console.api.post(&format!("/v1/breaker/{what}"), &body).await?;
    Ok(said.to_owned())
}

async fn source(console: &Console, form: &Form) -> Result<String> {
    let source: SourceId = form.get("source").parse().context("the form has no valid source")?;
    let mut body = signature(console, form);
    let (what, said) = match form.get("do") {
        "ban" => ("ban", format!("The source {source} is banned. Its devices can no longer connect.")),
        "unban" => ("unban", format!("The ban was lifted. The source {source} can connect again.")),
        _ => bail!("choose one of the buttons"),
    };
    // An empty value means a permanent ban.
    if !form.get("lasts").is_empty() {
        body["for_seconds"] = json!(form.get("lasts").parse::<u64>().context("invalid ban duration")?);
    }
    let done: Done = console.api.post(&format!("/v1/sources/{source}/{what}"), &body).await?;
    Ok(said + &done.warning.map_or_else(String::new, |warning| format!(" Warning: {warning}.")))
}

/// Returns `None` if someone adopted other scenarios after the page was rendered.
async fn scenarios(console: &Console, form: &Form) -> Result<Option<String>> {
    let body = json!({ "text": form.get("text"), "by": console.by, "reason": form.get("reason") });
    let since: LogIndex = form.get("since").parse().context("the form has no log index")?;
    let is_changed = || async { Ok(adopted_at(&in_force(&console.api).await?) > since) };
    let done: Option<Done> =
        console.api.post_unless_changed("/v1/scenarios", &body, since, is_changed).await?;
    Ok(done.map(|done| format!("The rules are active from log index {}.", done.index)))
}

pub(super) fn device(form: &Form) -> Result<DeviceId> {
    form.get("device").parse().context("the form has no valid device ID")
}

/// The author and the reason of a change, as a request body to which callers may add fields.
pub(super) fn signature(console: &Console, form: &Form) -> Value {
    json!({ "by": console.by, "reason": form.get("reason") })
}
