//! The page of one case: its status, the decision that it needs, and the evidence for that decision.

use super::advice::advice_text;
use super::case_lists::{buttons, explanation, right_for};
use super::case_rows::{List, status_of};
use super::cases::{ends, link, subject, verdict};
use super::finding::{evidence, facts, participants, response, title};
use super::forms::{Forms, hidden};
use super::lanes::lanes;
use super::parts::{sentence, since, time, words};
use super::rule_titles::RuleTitles;
use super::{Page, page};
use crate::Shared;
use axum::extract::{Path, State};
use events::case_number::CaseNumber;
use events::vocabulary::shared::{FlagKind, OperationKind};
use maud::{Html, html};
use nodes_api::{CaseDetail, endpoints};
use projector::view::FlagSubject;
use projector::{AskView, CaseStatus, CaseView, EscalationView};

pub(crate) async fn show(State(console): Shared, Path(number): Path<String>) -> Page {
    let api = &console.api;
    let number: CaseNumber = number.parse().map_err(anyhow::Error::from)?;
    let CaseDetail { case, ladders, terminals, .. } = api.get(endpoints::SHOW_CASE.at(number)).await?;
    let (titles, detail, evidence) = tokio::join!(
        RuleTitles::read(api),
        api.get(endpoints::SHOW_FLAG.at(case.flag)),
        evidence(api, &case.subject, &case.evidence, &case.observations)
    );
    // Support staff may decide a case, but may not read its flag.
    let detail = detail.ok();
    let rule = &case.rule_name;
    let label = case.label.as_deref();
    let now = ops_present::times::now();
    let main = html! {
        div.live.casepage data-live="" {
            div.title {
                h1 { "Case " (number) }
                (status_of(&case))
                a.aside href=(link(rule)) { "All cases of this rule" }
            }
            section.why.bad[case.standing != CaseStatus::Ended] {
                h2.lead { (titles.title(rule)) }
                p {
                    @match detail.as_ref().filter(|detail| detail.flag.found.is_some()) {
                        Some(detail) => { (title(&detail.flag, label)) "." }
                        None => (titles.summary(rule).unwrap_or(&case.reason)),
                    }
                }
                (consequences(&case, &ladders))
                (decision(&Forms::of(&console), &case))
            }
            div.beside {
                div {
                    @if !terminals.is_empty() { section.panel { (lanes(&terminals)) } }
                    (evidence)
                    (response(&ladders, detail.as_ref()))
                    @if let Some(detail) = &detail { (participants(detail, now)) }
                }
                div { section.panel {
                    h2 { "Details" }
                    dl {
                        dt { "Subject" } dd { (subject(&case.subject, label)) }
                        @if let Some(reference) = &case.reference { dt { "Reference" } dd { bdi { (reference) } } }
                        dt { "Opened" } dd { (since(case.opened_at, now)) }
                        dt { "Customer sees" } dd { q { (case.reason) } }
                        @if let Some(detail) = &detail {
                            dt { "Flag" } dd { a.id href={ "/flag/" (case.flag) } { (case.flag) } }
                            (facts(detail, now))
                        }
                    }
                } }
            }
        }
    };
    Ok(page(&console, "/cases", &format!("Case {number}"), &main))
}

/// The step that waits for approval.
fn open_request(case: &CaseView) -> Option<&AskView> {
    case.asks.as_ref().filter(|_| case.standing == CaseStatus::Asks)
}

/// How long the requested step would last, if it has an end.
fn duration_of<'a>(case: &CaseView, ask: &AskView, escalations: &'a [EscalationView]) -> Option<&'a str> {
    let escalation = escalations.iter().find(|it| it.flag == case.flag && !it.simulate)?;
    let step = escalation.steps.iter().find(|step| step.is_here && step.kind == ask.kind)?;
    Some(step.lasts.as_str()).filter(|lasts| !lasts.is_empty() && step.kind != OperationKind::Revoke)
}

/// What is in force, what is requested, and what was decided.
fn consequences(case: &CaseView, escalations: &[EscalationView]) -> Html {
    html! {
        @if case.standing == CaseStatus::Ended { p { "The case ended at " (time(case.ended_at)) "." } }
        @else if !case.effect.is_empty() { p { (sentence(&case.effect)) " " (ends(case.until)) } }
        @if let Some(ask) = open_request(case) {
            p {
                "Requested action: " strong { (words(ask.kind.as_str())) }
                @if let Some(duration) = duration_of(case, ask, escalations) { " for " strong { (duration) } }
                ". Without a decision, the request expires at " (time(ask.until)) "."
                @if ask.needed > 1 { " Approved by " (ask.given.len()) " of " (ask.needed) " approvers" @for given in &ask.given { ", " bdi { (given.by) } " (" bdi { (given.reason) } ")" } "." }
            }
            @if !ask.effect.is_empty() { p { strong { (advice_text(&ask.advice, &ask.effect)) } } }
        }
        @if let Some(decided) = &case.decision {
            p { (verdict(case, decided.decision)) " by " bdi { (decided.by) } " at " (time(decided.at)) ": " bdi { (decided.reason) } }
        }
    }
}

/// The form that decides an open case, and a link to the other actions on its subject.
fn decision(forms: &Forms, case: &CaseView) -> Html {
    if case.standing == CaseStatus::Ended {
        return html! {};
    }
    let list = match open_request(case) {
        Some(_) => Some(List::Approvals),
        None => case.decision.is_none().then_some(List::Restrictions),
    };
    let has_copies = case.rule_name == FlagKind::Clone.as_str();
    html! {
        @if let Some(list) = list.filter(|list| forms.may(right_for(*list))) {
            form.step #decide method="post" action="/act/decide" {
                (hidden("case", case.case)) (hidden("case_page", case.case))
                (forms.fields("case").reason())
                (buttons(list, has_copies))
                p.effect { (explanation(list, has_copies)) }
            }
        }
        p {
            @match (&case.subject, case.device) {
                (FlagSubject::Source(source), _) => a href={ "/device?source=" (source) } { "Other actions on this source" },
                (_, Some(device)) if has_copies => a href={ "/device/" (device) "#confirm-owner" } { "Choose the owner's terminal" },
                (_, Some(device)) => a href={ "/device/" (device) } { "Other actions on this device" },
                (_, None) => {}
            }
        }
    }
}
