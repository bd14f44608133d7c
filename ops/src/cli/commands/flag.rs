//! `muster flag`: detected attacks.

mod clear;
mod export;
mod report;

use crate::cli::shared::case_text::{self, human_ladder};
use crate::cli::shared::device_text::human_flag;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text::{until_when, when};
use anyhow::Result;
use clap::{Args, Subcommand};
use events::ids::{DeviceId, FlagId, LogIndex, SourceId};
use events::vocabulary::shared::FlagKind;
use nodes_api::endpoint::{Address, Endpoint};
use nodes_api::{ClearFlag, Done, FlagDetail, FlagPage, FlagQuery, endpoints};
use nodes_client::Api;
use nodes_client::unknown_kinds::MaybeKnown;
use ops_present::listing::pages::{self, Page};
use ops_present::listing::with_unknown::PageWithUnknown;
use ops_present::output::{Table, counted, joined};
use projector::CaseStatus;
use projector::view::{DeviceSummary, FlagDecision, FlagSubject, FlagView};
use std::time::Duration;

#[derive(Subcommand)]
pub(crate) enum FlagCommand {
    /// List open flags with their evidence (log indices)
    List(TableArguments),
    Export(export::ExportArguments),
    Report(report::ReportArguments),
    /// Show the details of a flag
    ///
    /// The output shows what was detected and when, which devices are involved, which of them have a license, and
    /// which devices each escalation step affects.
    Show {
        /// Flag ID (fla_…)
        flag: FlagId,
    },
    /// Confirm a flag as a true positive
    ///
    /// The confirmation counts in the statistics of the rule that raised the flag. An open flag stays open. A flag
    /// that was closed as a false positive stays closed but now counts as a true positive. A flag cannot be confirmed
    /// if an operator reversed its case.
    Confirm(JudgeArguments),
    Clear(clear::ClearArguments),
}

#[derive(Args)]
pub(crate) struct JudgeArguments {
    /// Flag ID (fla_…)
    flag: FlagId,
    /// Withdraw an earlier confirmation
    #[arg(long)]
    withdraw: bool,
    #[command(flatten)]
    signature: Signature,
}

#[derive(Args)]
pub(crate) struct ListArguments {
    /// Include cleared flags
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filter: FilterArguments,
}

#[derive(Args)]
struct FilterArguments {
    /// Only flags on this device
    #[arg(long, value_name = "DEVICE", conflicts_with = "source")]
    device: Option<DeviceId>,
    /// Only flags on this NATS user (source): REGION.NAME, or NAME for all regions
    #[arg(long, value_name = "NAME")]
    source: Option<SourceId>,
    /// Only flags of this rule, such as clone or long-grants
    #[arg(long, value_name = "NAME")]
    rule: Option<String>,
}

#[derive(Args)]
pub(crate) struct TableArguments {
    #[command(flatten)]
    filter: ListArguments,
    /// Maximum number of results; the newest flags are shown
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

pub(crate) async fn run(global: &Global, command: FlagCommand) -> Result<()> {
    let api = global.api()?;
    match command {
        FlagCommand::List(TableArguments { filter, limit }) => {
            let flags = flags::<PageWithUnknown<FlagPage>>(&api, &filter, limit).await?;
            global.print(&flags, |flags| human_list(flags))
        }
        FlagCommand::Export(arguments) => export::run(global, &api, arguments).await,
        FlagCommand::Report(arguments) => report::run(global, &api, &arguments).await,
        FlagCommand::Show { flag } => {
            global.show(&api.get_whole(endpoints::SHOW_FLAG.at(flag)).await?, human_detail)
        }
        FlagCommand::Confirm(JudgeArguments { flag, withdraw, signature: Signature { reason, by } }) => {
            let how = if withdraw { WITHDRAW } else { CONFIRM };
            judge(global, &api, flag, ClearFlag { by, reason }, how).await
        }
        FlagCommand::Clear(arguments) => clear::run(global, &api, arguments).await,
    }
}

/// The endpoint, the message if the flag changed, and the message if it did not.
type Judgement = (Endpoint<FlagId, ClearFlag, Done>, &'static str, &'static str);
const CONFIRM: Judgement = (endpoints::CONFIRM_FLAG, "confirmed", "was already confirmed");
const WITHDRAW: Judgement = (endpoints::WITHDRAW_CONFIRMATION, "no longer confirmed", "was not confirmed");
const CLEAR: Judgement = (endpoints::CLEAR_FLAG, "cleared", "was already cleared");

async fn judge(
    global: &Global,
    api: &Api,
    flag: FlagId,
    said: ClearFlag,
    (endpoint, done, before): Judgement,
) -> Result<()> {
    let said = api.post(endpoint.at(flag), &said).await?;
    let goes_on = if endpoint.route == endpoints::CLEAR_FLAG.route { goes_on(api, flag).await } else { None };
    global.print(&said, |said| {
        let what = match said.duplicate {
            true => format!("{flag} {before}, so nothing changed"),
            false => format!("{flag} is {done} as of log index {}", said.index),
        };
        what + &goes_on.unwrap_or_default()
    })
}

/// Closing a flag does not lift its restrictions. Describes the restriction that remains, and how to lift it.
async fn goes_on(api: &Api, flag: FlagId) -> Option<String> {
    let detail: FlagDetail = api.get(endpoints::SHOW_FLAG.at(flag)).await.ok()?;
    let case = detail.case.filter(|case| case.step.is_some() && case.standing != CaseStatus::Ended)?;
    let way_back = case_text::way_back(&case)?;
    let (number, until) = (case.case, until_when(case.until, ops_present::times::now()));
    Some(format!("\nthe step taken in case {number} stays in force {until}: {way_back}"))
}

impl ListArguments {
    fn query(&self) -> FlagQuery {
        FlagQuery { open: (!self.all).then_some(true), ..self.filter.query() }
    }
}

impl FilterArguments {
    fn query(&self) -> FlagQuery {
        let FilterArguments { device, source, rule } = self;
        FlagQuery { device: *device, source: source.clone(), rule: rule.clone(), ..Default::default() }
    }
}

/// The latest flags, up to `limit`, in the order in which they were raised.
async fn flags<P: Page>(api: &Api, filter: &ListArguments, limit: usize) -> Result<Vec<P::Item>> {
    let mut flags =
        pages::first::<P>(api, endpoints::FLAGS.with(&filter.query()).read_as(), limit, Duration::MAX)
            .await?;
    flags.reverse();
    Ok(flags)
}

fn human_list(all: &[MaybeKnown<FlagView>]) -> String {
    if all.is_empty() {
        return "no flags".to_owned();
    }
    let flags = all.iter().filter_map(|flag| flag.known.as_ref());
    let mut table =
        Table::with_head(&["flag", "rule", "subject", "raised", "count", "evidence", "description"]);
    for flag in flags.clone() {
        table.row([
            flag.id.to_string(),
            flag.rule().to_owned(),
            flag.subject.to_string(),
            flag.raised_at.to_string(),
            flag.count.to_string(),
            first_evidence(&flag.evidence),
            flag.says().unwrap_or_else(|| match flag.raises {
                Some(FlagKind::Tamper) => {
                    "a boot check found altered hardware or an altered record".to_owned()
                }
                Some(FlagKind::Clone) => "two terminals use this identity".to_owned(),
                _ => String::new(),
            }),
        ]);
    }
    let cleared: Vec<_> = flags.filter(|flag| flag.cleared.is_some()).map(human_flag).collect();
    let unknown: String = all.iter().map(MaybeKnown::unknown_lines).collect();
    format!("{table}{unknown}{}", cleared.join("\n"))
}

/// Abbreviates the evidence to fit a table column, such as `812,815,830 +13`.
fn first_evidence(evidence: &[LogIndex]) -> String {
    let first: Vec<_> = evidence.iter().take(EVIDENCE_SHOWN).map(ToString::to_string).collect();
    match evidence.len().saturating_sub(EVIDENCE_SHOWN) {
        0 => first.join(","),
        more => format!("{} +{more}", first.join(",")),
    }
}

/// How many log indices a table row shows; `muster flag show` prints all of them.
const EVIDENCE_SHOWN: usize = 3;
/// How many devices and participants of a flag are shown.
const DEVICES_SHOWN: usize = 20;
const MEMBERS_SHOWN: usize = 12;

fn human_detail(detail: &FlagDetail) -> String {
    let FlagDetail { flag, right, says, members, devices, case, ladders, steps } = detail;
    let state = if flag.cleared.is_none() { "open" } else { "closed" };
    let mut text = format!("flag {}  {state}\n", flag.id);
    let mut line = |head: &str, what: String| text.push_str(&format!("{head:<14}{what}\n"));
    line("subject", flag.subject.to_string());
    line(
        "detected",
        format!("{}{}", flag.rule(), says.as_ref().map_or_else(String::new, |says| format!(": {says}"))),
    );
    line("since", format!("{}, seen {} so far", flag.raised_at, counted(flag.count, "time")));
    if flag.last_seen > flag.raised_at {
        line("last seen", flag.last_seen.to_string());
    }
    line("evidence", format!("log index {}", joined(&flag.evidence, ", ")));
    for seen in flag.observations() {
        line("counted", format!("{}  {}", seen.at, seen.description));
    }
    match &flag.found {
        None => line("by", "the protocol (proven)".to_owned()),
        Some(found) => {
            let reports = if found.reports_only { " (experimental: no policy acts on it)" } else { "" };
            line("by", format!("rule {} version {}{reports}", found.rule, found.version));
            if !found.tell_customer.is_empty() {
                line("for customers", found.tell_customer.clone());
            }
            found.honest.iter().for_each(|honest| line("might also be", honest.clone()));
        }
    }
    for member in members.iter().take(MEMBERS_SHOWN) {
        match member.who.as_str() {
            "(erased)" => line("involved", member.who.clone()),
            who => line("involved", format!("{who}, log index {}", member.index)),
        }
    }
    if members.len() > MEMBERS_SHOWN {
        line("", format!("… and {} more; --json lists all", members.len() - MEMBERS_SHOWN));
    }
    let paying = devices.iter().filter(|device| device.license.is_some()).count();
    if !devices.is_empty() {
        line("devices", format!("{} involved, {paying} with a license", devices.len()));
    }
    for device in devices.iter().take(DEVICES_SHOWN) {
        line("", human_device(device));
    }
    if devices.len() > DEVICES_SHOWN {
        line("", format!("… and {} more; --json lists all", devices.len() - DEVICES_SHOWN));
    }
    for hits in steps {
        line("step", format!("{} {}", hits.step, hits.says));
        if matches!(flag.subject, FlagSubject::Source(_)) {
            hits.devices.iter().for_each(|device| line("", device.to_string()));
        }
    }
    let judged = |judged: &FlagDecision| format!("by {} at {}: {}", judged.by, judged.stamp, judged.reason);
    flag.confirmed.iter().for_each(|confirmed| line("confirmed", judged(confirmed)));
    flag.cleared.iter().for_each(|cleared| line("closed", judged(cleared)));
    if let Some(case) = case {
        line("case", format!("{}, {}", case.case, case.standing.as_str()));
    }
    if let Some(right) = right {
        line("counts as", if *right { "true positive" } else { "false positive" }.to_owned());
    } else if flag.cleared.is_none() {
        let id = flag.id;
        line(
            "next",
            format!(
                "`muster flag confirm {id} --reason …` if it is correct, `muster flag clear {id} --reason …` if not"
            ),
        );
    }
    ladders.iter().for_each(|ladder| text.push_str(&human_ladder(ladder)));
    text.trim_end().to_owned()
}

fn human_device(device: &DeviceSummary) -> String {
    let license = if device.license.is_some() { "has a license" } else { "no license" };
    let source = device.source.as_ref().map_or_else(String::new, |source| format!(", at {source}"));
    format!(
        "{}  {}, {license}{source}, last seen {}",
        device.device,
        device.legitimacy,
        when(device.last_heard)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_shows_what_was_counted() {
        let text = human_detail(&testkit::views::flag_with_observation("365 days"));
        assert!(text.lines().any(|line| line.starts_with("counted") && line.ends_with("365 days")), "{text}");
    }
}
