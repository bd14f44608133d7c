//! The page of one flag: what was detected, the participants, the automated response, and whether it is a true
//! positive.

use super::case_lists::{buttons, explanation, right_for};
use super::case_rows::{List, case_link};
use super::cases::{link, subject};
use super::devices::first_cells;
use super::forms::{Forms, hidden, no_default_button};
use super::labels::Labels;
use super::parts::{
    brief, headline, history_text, participant, prose, sentence, since, table, time, times, words,
};
use super::rule_titles::RuleTitles;
use super::{Page, page};
use crate::Shared;
use axum::extract::{Path, State};
use events::ids::{FlagId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, OperationKind};
use maud::{Html, html};
use nodes_api::{FlagDetail, endpoints};
use nodes_client::Api;
use ops_present::output::{counted, thousands};
use projector::EscalationView;
use projector::rule::default_title;
use projector::view::advice::Advice;
use projector::view::{DeviceSummary, FlagDecision, FlagSubject, FlagView, ObservationView};

/// Participants and devices that are shown.
const SHOWN: usize = 50;

pub(crate) async fn show(State(console): Shared, Path(flag): Path<String>) -> Page {
    let api = &console.api;
    let id: FlagId = flag.parse().map_err(anyhow::Error::from)?;
    let detail = api.get(endpoints::SHOW_FLAG.at(id)).await?;
    let flag = &detail.flag;
    let (titles, labels, evidence) = tokio::join!(
        RuleTitles::read(api),
        Labels::of(api, flag.subject.device().into_iter().collect()),
        evidence(api, &flag.subject, &flag.evidence, flag.observations())
    );
    let label = labels.get(flag.subject.device());
    let main = screen(&Forms::of(&console), &detail, &titles, label, &evidence, ops_present::times::now());
    Ok(page(&console, "/cases", &titles.title(flag.rule()), &main))
}

/// What a flag detected, in one line. `label` is that of the subject, if it is a device.
pub(super) fn title(flag: &FlagView, label: Option<&str>) -> String {
    let Some(text) = flag.says() else { return default_title(flag.rule()) };
    let text = text.trim_end_matches('.');
    match flag.subject {
        FlagSubject::Customer(_)
        | FlagSubject::License(_)
        | FlagSubject::Code(_)
        | FlagSubject::Record(_) => headline(&brief(text), label),
        _ => headline(text, label),
    }
}

/// What automation did about a subject, and what it does next.
pub(super) fn standing_on(ladder: &EscalationView) -> Html {
    let is_told =
        ladder.steps.iter().any(|step| step.is_here && step.kind == OperationKind::Notify && !step.confine);
    let (now, next) = match Advice::is_known(&ladder.advice) {
        true => (&ladder.state, &ladder.outlook),
        false => (&ladder.now, &ladder.next),
    };
    html! {
        p {
            @if is_told { "Muster sent a notification. " } @else { (sentence(now)) " " }
            strong { "Next: " } (prose(next)) ". " (super::advice::advice_text(&ladder.advice, ""))
        }
    }
}

fn screen(
    forms: &Forms,
    detail: &FlagDetail,
    titles: &RuleTitles,
    label: Option<&str>,
    evidence: &Html,
    now: Timestamp,
) -> Html {
    let flag = &detail.flag;
    html! {
        div.live data-live="" {
            div.title {
                h1 { (titles.title(flag.rule())) }
                @if flag.cleared.is_none() { span.state.restricted { "open" } } @else { span.state { "closed" } }
                a.aside href=(link(flag.rule())) { "All cases of this rule" }
            }
            section.why.bad[flag.cleared.is_none()] {
                @if flag.found.is_some() { p.lead { (title(flag, label)) "." } }
                @else if let Some(summary) = titles.summary(flag.rule()) { p.lead { (summary) } }
                @if let Some(case) = &detail.case { p { "Automation opened case " (case_link(case.case)) "." } }
                (held_step(forms, detail))
                (judge(forms, flag, detail.right))
            }
            div.beside {
                div { (evidence) (response(&detail.ladders, Some(detail))) (participants(detail, now)) }
                div { section.panel {
                    h2 { "Details" }
                    dl {
                        dt { "Subject" } dd { (subject(&flag.subject, label)) }
                        dt { "Flag" } dd { code { (flag.id) } }
                        (facts(detail, now))
                    }
                } }
            }
        }
    }
}

/// What automation did, whom that affects, and what it does next.
pub(super) fn response(escalations: &[EscalationView], detail: Option<&FlagDetail>) -> Html {
    html! {
        @if !escalations.is_empty() || detail.is_some_and(|detail| !detail.steps.is_empty()) {
            section.panel {
                h2 { "Response" }
                @for escalation in escalations { (steps(escalation)) (standing_on(escalation)) }
                @if let Some(detail) = detail { (hits(detail)) }
            }
        }
    }
}

/// The steps of the policy, with the current one highlighted.
fn steps(ladder: &EscalationView) -> Html {
    html! {
        p.steps {
            "Policy " bdi { (ladder.policy) } @if ladder.simulate { " (simulated)" } ": "
            @for (at, step) in ladder.steps.iter().enumerate() {
                @if at > 0 { " → " }
                @if step.is_here { strong.state.suspect aria-current="step" { (words(step.name())) } } @else { (words(step.name())) }
            }
        }
    }
}

/// The devices that each step affects. For a NATS user, its terminals are listed, because they may not be participants.
fn hits(detail: &FlagDetail) -> Html {
    let is_source = matches!(detail.flag.subject, FlagSubject::Source(_));
    html! {
        ul.plainlist {
            @for hits in &detail.steps {
                li {
                    strong { (words(hits.step.as_str())) } " " (hits.says)
                    @if is_source { @for device in &hits.devices { " " small { (participant(&device.to_string())) } } }
                }
            }
        }
    }
}

/// What a rule counted, or else the lines of the device's history at these log indices.
pub(super) async fn evidence(
    api: &Api,
    subject: &FlagSubject,
    indices: &[LogIndex],
    signals: &[ObservationView],
) -> Html {
    let history = match subject.device().filter(|_| signals.is_empty()) {
        Some(device) => api.get(endpoints::DEVICE_HISTORY.at(device)).await.ok(),
        None => None,
    };
    let lines = history.iter().flat_map(|history| &history.lines);
    let lines = Vec::from_iter(lines.filter(|line| indices.contains(&line.index)));
    html! {
        section.panel {
            h2 { "Evidence" }
            @if !signals.is_empty() { (observations(signals)) }
            @else if lines.is_empty() { p.quiet { "The evidence is in " (counted(indices.len(), "logged event")) "." } }
            @else { ol.evidence { @for line in lines { li { (time(line.stamp)) span { (history_text(line)) } } } } }
        }
    }
}

pub(super) fn observations(observations: &[ObservationView]) -> Html {
    html! { ol.evidence { @for seen in observations { li { (time(seen.at)) bdi { (seen.description) } } } } }
}

/// The devices and other subjects that took part. A single device is already shown as the subject.
pub(super) fn participants(detail: &FlagDetail, now: Timestamp) -> Html {
    let is_only_subject =
        matches!(&detail.devices[..], [only] if Some(only.device) == detail.flag.subject.device());
    html! { (took_part(detail)) @if !is_only_subject { (named(&detail.devices, now)) } }
}

fn took_part(detail: &FlagDetail) -> Html {
    let others: Vec<_> = detail
        .members
        .iter()
        .filter(|member| !detail.devices.iter().any(|device| device.device.to_string() == member.who))
        .collect();
    html! {
        @if !others.is_empty() {
            section.panel {
                h2 { "Participants" }
                ul.plainlist { @for member in others.iter().take(SHOWN) { li { (participant(&member.who)) } } }
                @if others.len() > SHOWN { p.quiet { "and " (thousands(others.len() - SHOWN)) " more" } }
            }
        }
    }
}

fn named(devices: &[DeviceSummary], now: Timestamp) -> Html {
    let paying = devices.iter().filter(|device| device.license.is_some()).count();
    html! {
        @if !devices.is_empty() {
            section.panel {
                h2 { (devices.len()) @if devices.len() == 1 { " device" } @else { " devices" } " involved, " (paying) " with a license" }
                (table(&["Device", "Status", "Source.minor", "Last seen"], devices.iter().take(SHOWN).map(|device| html! { tr { (first_cells(device, now)) } })))
                @if devices.len() > SHOWN { p.quiet { "and " (devices.len() - SHOWN) " more" } }
            }
        }
    }
}

/// The entries of a flag in a description list.
pub(super) fn facts(FlagDetail { flag, right, .. }: &FlagDetail, now: Timestamp) -> Html {
    let judged = |judged: &FlagDecision| html! { (time(judged.stamp)) " by " bdi { (judged.by) } ": " bdi { (judged.reason) } };
    html! {
        dt { "Detected" } dd { (since(flag.raised_at, now)) ", seen " (times(flag.count)) }
        @if flag.last_seen > flag.raised_at { dt { "Last seen" } dd { (since(flag.last_seen, now)) } }
        dt { "Detected by" }
        dd {
            @match &flag.found {
                None => "a built-in check",
                Some(found) => { "rule " a.id href={ "/scenarios#rule-" (found.rule) } { (found.rule) } @if found.reports_only { " (experimental: no automated action)" } }
            }
        }
        @if let Some(found) = flag.found.as_ref().filter(|found| !found.honest.is_empty()) { dt { "Benign causes" } dd { (found.honest.join("; ")) } }
        @if let Some(confirmed) = &flag.confirmed { dt { "Confirmed" } dd { (judged(confirmed)) } }
        @if let Some(cleared) = &flag.cleared { dt { "Closed" } dd { (judged(cleared)) } }
        @if let Some(right) = right { dt { "Counts as" } dd { @if *right { "true positive" } @else { "false positive" } } }
    }
}

/// The form that releases or drops the flag's step, if the circuit breaker holds one.
fn held_step(forms: &Forms, detail: &FlagDetail) -> Html {
    let flag = &detail.flag;
    let is_held =
        detail.ladders.iter().any(|it| it.flag == flag.id && it.advice.contains(&Advice::ResetBreaker));
    html! {
        @if is_held && forms.may(right_for(List::Held)) {
            form.step #held method="post" action="/act/held" {
                p { "The circuit breaker holds the next step." }
                (hidden("flag", flag.id))
                (forms.fields("held").reason())
                (buttons(List::Held, flag.raises == Some(FlagKind::Clone)))
                p.effect { (explanation(List::Held, flag.raises == Some(FlagKind::Clone))) }
            }
        }
    }
}

/// The form that marks a flag as a true or false positive. An open flag can also be closed.
fn judge(forms: &Forms, flag: &FlagView, right: Option<bool>) -> Html {
    let is_open = flag.cleared.is_none();
    html! {
        @if (is_open || right != Some(true)) && forms.may(endpoints::CONFIRM_FLAG.right()) {
            form.step #decide method="post" action="/act/decide" {
                input type="hidden" name="flag" value=(flag.id);
                (forms.fields(&flag.id.to_string()).reason())
                @if is_open { (no_default_button()) }
                @if right != Some(true) { button name="decision" value="confirm" { "Confirm" } }
                @if is_open {
                    button.plain name="decision" value="settle" { "Confirm and close" }
                    button.plain name="decision" value="clear" { "Close as false positive" }
                    p.effect { "After you close the flag, automation takes no further step for it." }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::LotId;
    use nodes_api::roles::Right;
    use serde_json::json;

    fn detail(subject: serde_json::Value, found: serde_json::Value) -> FlagDetail {
        let id = FlagId::from_bytes([2; 8]);
        let step = |kind, is_here| json!({ "kind": kind, "lasts": "", "approvals": 0, "is_here": is_here });
        serde_json::from_value(json!({
            "flag": {
                "id": id, "rule_name": "tamper", "raises": "tamper", "about": subject, "raised": 9, "raised_at": 1_790_000_000_000_u64,
                "evidence": [9], "count": 4, "cleared": null, "found": found,
            },
            "right": null, "says": null, "devices": [], "case": null,
            "members": [{ "who": "<b>shop</b>", "index": 9 }],
            "steps": [{
                "step": "ban-source", "taken": false, "terminals": 3, "licensed": 3, "devices": [],
                "says": "would hit 3 terminals on eu.shop-7, 3 with a license",
            }],
            "ladders": [{
                "policy": "factory", "simulate": false, "flag": id, "rule_name": "tamper", "until": 0,
                "steps": [step("notify", true), step("ban-source", false)],
                "now": "under `notify`", "next": "`ban-source` for 1h, if the finding is still open",
            }],
        }))
        .expect("a flag")
    }

    #[test]
    fn a_flag_shows_past_and_next_actions_and_asks_for_confirmation() {
        let shown = screen(
            &Forms::example(&[Right::Detect], ""),
            &detail(json!({ "type": "lot", "id": LotId::from_bytes([1; 4]) }), json!(null)),
            &RuleTitles::default(),
            None,
            &html! {},
            Timestamp::ZERO,
        )
        .into_string();
        assert!(
            shown.contains("Muster sent a notification.")
                && shown.contains("<strong>ban source</strong> for 1h"),
            "{shown}"
        );
        assert!(shown.contains("&lt;b&gt;shop&lt;/b&gt;") && !shown.contains("<b>shop"), "{shown}");
        assert!(shown.contains("would hit 3 terminals on eu.shop-7, 3 with a license"), "{shown}");
        for act in ["confirm", "settle", "clear"] {
            assert!(shown.contains(&format!("value=\"{act}\"")), "{act}: {shown}");
        }
    }

    #[test]
    fn a_flag_shows_what_was_counted() {
        let detail: FlagDetail = testkit::views::flag_with_observation("365 days, by <kim>");
        let shown = observations(detail.flag.observations()).into_string();
        assert!(shown.contains("365 days, by &lt;kim&gt;"), "{shown}");
    }

    #[test]
    fn the_headline_keeps_every_sentence_of_a_custom_rule() {
        let says = "Many restarts. Ask the muster team";
        let found = json!({
            "scenario": "own", "version": 1, "reports_only": false, "says": says, "members": [], "honest": [],
            "gave_way": 0,
        });
        assert_eq!(
            title(&detail(json!({ "type": "lot", "id": LotId::from_bytes([1; 4]) }), found).flag, None),
            says
        );
    }

    #[test]
    fn the_headline_of_each_shipped_rule_has_no_placeholder_command_or_doubled_word() {
        for rule in projector::rule::shipped().iter() {
            let found = json!({
                "scenario": rule.name, "version": 1, "reports_only": false, "says": rule.says, "members": [],
                "honest": [], "gave_way": 0,
            });
            let text =
                title(&detail(json!({ "type": "lot", "id": LotId::from_bytes([1; 4]) }), found).flag, None);
            let words = Vec::from_iter(text.split(' '));
            assert!(!text.contains(['{', '}', '`']) && !words.contains(&"muster"), "{text}");
            assert!(words.windows(2).all(|pair| !pair[0].eq_ignore_ascii_case(pair[1])), "{text}");
        }
    }
}
