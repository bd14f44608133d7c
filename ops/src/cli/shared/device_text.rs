//! Formats the state, flags and history of a device, whether they come from a node or from a replayed log.

use super::case_text::{human_case, human_ladder};
use super::time_text::when;
use events::ids::Epoch;
use nodes_api::{DeviceDetail, DeviceHistory};
use ops_present::output::{Table, counted, joined};
use ops_present::views::holders::{location_of, proof_of};
use ops_present::views::sales::{entitlements_text, license_status};
use ops_present::views::search::{firmware_text, service_text};
use ops_replay::device_history::ReplayedHistory;
use projector::view::HolderView;
use projector::view::advice::advice_text;
use projector::view::{DeviceHistoryLine, DeviceSummary, Explanation, FlagView, RefusedView, Service};

/// The confirmed epoch. After activation, the first epoch is pending until a heartbeat or a resume confirms it.
pub(crate) fn epoch_text(summary: &DeviceSummary) -> String {
    match summary.epoch {
        Epoch::NONE if summary.pending.is_empty() => "none".to_owned(),
        Epoch::NONE => "pending".to_owned(),
        epoch => epoch.to_string(),
    }
}

pub(crate) fn human_detail(detail: &DeviceDetail) -> String {
    let DeviceSummary { device, legitimacy, lot, station, unit, record, .. } = &detail.summary;
    let summary = &detail.summary;
    let mut text = format!(
        "{device}  {legitimacy}\n\
         provisioned   unit {unit} of {lot} at {station}, {}; record {record}; imported at log index {}\n\
         session       epoch {} (session keys: {} pending, {} superseded), suite {}, source {}\n\
         received      {}, most recently {}; boot {}, firmware {}\n",
        when(summary.burned_at),
        summary.imported,
        epoch_text(summary),
        summary.pending.len(),
        summary.superseded.len(),
        summary.suite.map_or("-", |suite| suite.as_str()),
        summary.source.as_ref().map_or("-", |source| source.as_str()),
        counted(summary.heartbeats, "heartbeat"),
        when(summary.last_heard),
        summary.boot_count,
        firmware_text(summary),
    );
    if let Some(label) = &summary.label {
        text.push_str(&format!("label         {label}\n"));
    }
    if let Some(service @ Service { action, until, .. }) = &summary.service {
        let word = if ops_present::views::search::starts_later(service) { ", at" } else { " until" };
        let until = until.map(|until| format!("{word} {until}")).unwrap_or_default();
        let action = action.map(|action| format!("; the customer's next step: {action}")).unwrap_or_default();
        text.push_str(&format!("service       {}{until}{action}\n", service_text(Some(service))));
    }
    match &detail.license {
        Some(license) => text.push_str(&format!(
            "license       {} {}, plan {} (entitlements: {}), reseller {}, ends {}\n",
            license.license,
            license_status(license),
            license.plan.name,
            entitlements_text(&license.plan.entitlements),
            license.reseller,
            when(license.expires)
        )),
        None => text.push_str("license       none\n"),
    }
    if let Some(reference) = detail.license.as_ref().and_then(|license| license.reference.as_ref()) {
        text.push_str(&format!("reference     {reference}\n"));
    }
    for flag in &detail.flags {
        text.push_str(&format!("flag          {}\n", human_flag(flag)));
    }
    let now = ops_present::times::now();
    detail.cases.iter().for_each(|case| text.push_str(&human_case(case, now)));
    detail.ladders.iter().for_each(|ladder| text.push_str(&human_ladder(ladder)));
    for operation in &detail.operations {
        let settled = operation.settled.map_or_else(
            || "pending".to_owned(),
            |settled| format!("{} at log index {}", settled.settlement, settled.index),
        );
        text.push_str(&format!(
            "command       {} issued at log index {} ({}): {settled}\n",
            operation.directive.kind, operation.directive.id.index, operation.ordered_at
        ));
    }
    text
}

pub(crate) fn human_story(story: &DeviceHistory, is_whole: bool) -> String {
    let hint = match !is_whole && story.lines.iter().any(|line| line.left_out.is_some()) {
        true => "\n`muster device explain --whole` shows the omitted lines",
        false => "",
    };
    let ladders: String = story.ladders.iter().map(human_ladder).collect();
    format!("{}{ladders}{}{hint}", human_present(story), human_lines(&story.lines))
}

pub(crate) fn human_replayed_story(story: &ReplayedHistory) -> String {
    let (summary, lines) = (&story.summary, human_lines(&story.lines));
    format!(
        "{} is {}, as of log index {}\n{lines}{} heartbeats, most recently {}",
        summary.device,
        summary.legitimacy,
        story.applied,
        summary.heartbeats,
        when(summary.last_heard)
    )
}

/// The current state of a device, the reason for it, and its cases.
pub(crate) fn human_present(story: &DeviceHistory) -> String {
    let DeviceHistory { summary, explanation, cases, .. } = story;
    let now = ops_present::times::now();
    let cases: String = cases.iter().map(|case| human_case(case, now)).collect();
    let why = match explanation {
        Some(explanation) => human_explanation(summary, explanation),
        None => format!("{} is {}\n", summary.device, summary.legitimacy),
    };
    why + &cases
}

/// The state of a device, what to do next, and the most important facts.
fn human_explanation(summary: &DeviceSummary, explanation: &Explanation) -> String {
    let Explanation { sentence, next_step, offline_since, refusals, holders, update, usage, .. } =
        explanation;
    let mut text = format!("{} is {sentence}\n", summary.device);
    let mut say = |head: &str, what: String| text.push_str(&format!("{head:<14}{what}\n"));
    let next_step = advice_text(&explanation.advice, next_step.as_deref().unwrap_or_default());
    if !next_step.is_empty() {
        say("next step", next_step);
    }
    summary.label.iter().for_each(|label| say("label", label.clone()));
    offline_since.iter().for_each(|since| say("offline since", since.to_string()));
    if let Some(key) = &explanation.hardware_key {
        say("hardware key", key.to_string());
        say("public key", key.key.to_string());
    }
    if let Some(update) = update {
        let result = update.failure.clone().unwrap_or_else(|| ops_present::output::name_of(&update.state));
        say("update", format!("to firmware {} by {}: {result}", update.firmware, update.rollout));
        update.words.iter().for_each(|words| say("update output", words.clone()));
    }
    for seen in usage {
        let reports = counted(u64::from(seen.reports), "report");
        say("service", format!("{} ({reports}, most recently {})", seen.summary, seen.last));
    }
    for RefusedView { reason, source, count, last } in refusals {
        say("rejected", format!("{} as {reason} at {source}, most recently {last}", counted(*count, "time")));
    }
    holders.iter().for_each(|holder| say("terminal", human_terminal(holder)));
    text
}

/// One of the terminals that use an identity.
pub(crate) fn human_terminal(holder: &HolderView) -> String {
    let HolderView { boot_count, firmware, epoch, since, last_heard, .. } = holder;
    let source = holder.source.as_ref().map_or("unknown", |source| source.as_str());
    let state = match holder.legitimacy {
        Some(legitimacy) => {
            let proof = proof_of(holder).map_or_else(String::new, |proof| format!("; {proof}"));
            format!(", {legitimacy}{proof}")
        }
        None if holder.is_current => ", has the current session".to_owned(),
        None => String::new(),
    };
    format!(
        "NATS user {source}, boot count {boot_count}, firmware {firmware}; epoch {epoch} since {since}, last seen {last_heard}{state}; {}",
        location_of(holder)
    )
}

/// The lines of a history.
fn human_lines(lines: &[DeviceHistoryLine]) -> String {
    let mut table = Table::with_head(&["log index", "time", "event"]);
    for line in lines {
        table.row([line.index.to_string(), when(line.stamp), line.what.clone()]);
    }
    table.to_string()
}

/// One flag in one line, with its evidence.
pub(crate) fn human_flag(flag: &FlagView) -> String {
    let cleared = flag.cleared.as_ref().map_or_else(String::new, |cleared| {
        format!("; cleared by {} at log index {}: {}", cleared.by, cleared.index, cleared.reason)
    });
    format!(
        "{} {} on {}, raised {} at log index {}, seen {}, evidence at {}{cleared}",
        flag.id,
        flag.rule(),
        flag.subject,
        flag.raised_at,
        flag.raised,
        counted(flag.count, "time"),
        joined(&flag.evidence, ", ")
    )
}
