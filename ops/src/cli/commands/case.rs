//! `muster case`: shows why a device was restricted, and records an operator's decision.

mod detail;

use crate::cli::shared::lists::{fail_if_refused, print_selection, send_in_parts};
use crate::cli::shared::moments::moment;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text::end;
use anyhow::Result;
use clap::{Args, Subcommand};
use detail::human_detail;
use events::case_number::CaseNumber;
use events::ids::{DeviceId, LotId};
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::FlagKind;
use nodes_api::{
    CASES_MAX, CaseQuery, DecideCases, DecideFlagGroup, DecidedCases, DecidedFlagGroup, DeviceQuery,
    FlagGroupQuery, Policies, endpoints,
};
use nodes_client::Api;
use nodes_client::exit::{FAILED, REFUSED, answered, coded, usage};
use ops_present::listing::{Listing, pages};
use ops_present::moment::Moment;
use ops_present::output::{Column, agrees, counted, joined, or_dash};
use ops_present::views::cases::{group_contents, left_undecided, still_upheld};
use projector::CaseView;
use projector::view::{FlagGroup, FlagGroups};
use std::collections::BTreeSet;

#[derive(Subcommand)]
pub(crate) enum CaseCommand {
    /// List open cases, newest first
    List(ListArguments),
    /// Show a case by the number on the terminal's screen
    ///
    /// The output shows who is affected, why, until when, and how to restore service.
    Show {
        /// Case number, such as 100-072
        case: CaseNumber,
    },
    /// Reverse or uphold cases
    ///
    /// `--reverse` reinstates the devices, closes the flags, and suspends automation for these devices for one hour.
    /// `--uphold` confirms that the response was correct but does not extend it. To restrict a device for longer, use
    /// `muster device restrict`. Both decisions count in the statistics of the rule that raised the flag.
    ///
    /// With filters instead of case numbers, the command selects every undecided case in which a step was taken.
    /// `muster case list` accepts the same filters.
    ///
    /// `--rule` settles a rule's flags and held steps together with its cases, and the flags that other rules raised for
    /// the same behavior. `--reverse` then also drops the held steps, and `--uphold` runs them.
    Decide(DecideArguments),
}

#[derive(Args)]
pub(crate) struct ListArguments {
    /// Include cases that have ended
    #[arg(long)]
    all: bool,
    /// Only cases with a step that awaits approval
    #[arg(long = "needs-approval")]
    asks: bool,
    #[command(flatten)]
    filter: FilterArguments,
    /// Only cases for this device
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
    /// Only cases caused by flags of this rule, such as clone
    #[arg(long, value_name = "NAME")]
    rule: Option<String>,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

/// Case filters. A case must match all of them.
#[derive(Args)]
pub(crate) struct FilterArguments {
    /// Only cases caused by flags of this kind, such as clone. Several rules can share a kind
    #[arg(long, value_name = "KIND")]
    kind: Option<FlagKind>,
    /// Only cases opened by this policy
    #[arg(long, value_name = "NAME")]
    policy: Option<String>,
    /// Only cases for devices in this lot (lot_…)
    #[arg(long, value_name = "LOT")]
    lot: Option<LotId>,
    /// Only cases opened at or after this point: a time, a day, a duration before now (2h), or a log index (4711)
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    since: Option<Moment>,
}

#[derive(Args)]
pub(crate) struct DecideArguments {
    /// Case numbers. Alternatively, use --rule, --kind, --policy, --lot, --since or --all
    #[arg(value_name = "CASE", conflicts_with_all = ["kind", "policy", "lot", "since", "all"])]
    cases: Vec<CaseNumber>,
    #[command(flatten)]
    filter: FilterArguments,
    /// Select every undecided case in which a step was taken
    #[arg(long, conflicts_with_all = ["kind", "policy", "lot", "since"])]
    all: bool,
    /// Decide all flags, cases and held steps of this rule
    #[arg(long, value_name = "NAME", conflicts_with_all = ["cases", "kind", "policy", "lot", "since", "all"])]
    rule: Option<String>,
    /// The response was wrong: reinstate the devices
    #[arg(long, required_unless_present = "uphold", conflicts_with = "uphold")]
    reverse: bool,
    /// The response was correct: leave it in place
    #[arg(long)]
    uphold: bool,
    #[command(flatten)]
    signature: Signature,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Show what would be decided, and change nothing
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(global: &Global, command: CaseCommand) -> Result<()> {
    match command {
        CaseCommand::List(arguments) => list(global, &arguments).await,
        CaseCommand::Show { case } => {
            let detail = global.api()?.get_whole(endpoints::SHOW_CASE.at(case)).await?;
            global.show(&detail, |detail| human_detail(detail, ops_present::times::now()))
        }
        CaseCommand::Decide(mut arguments) => match arguments.rule.take() {
            Some(rule) => decide_rule(global, rule, arguments).await,
            None => decide(global, arguments).await,
        },
    }
}

async fn list(global: &Global, arguments: &ListArguments) -> Result<()> {
    let ListArguments { all, asks, filter, rule, device, limit } = arguments;
    let query = CaseQuery {
        open: (!all).then_some(true),
        asks: asks.then_some(true),
        kind: filter.kind,
        rule: rule.clone(),
        device: *device,
        ..Default::default()
    };
    let (listing, api) = (Listing::new(global.format(), COLUMNS), global.api()?);
    if filter.are_known_to_the_api() {
        return listing.print(&api, endpoints::CASES.with(&query), *limit, "case").await;
    }
    filter.warn_of_policy(&api).await;
    let of_lot = filter.devices(&api).await?;
    let is_wanted = |case: &CaseView| filter.matches(case, of_lot.as_ref());
    listing.print_those(&api, endpoints::CASES.with(&query), *limit, "case", is_wanted).await
}

impl FilterArguments {
    fn are_known_to_the_api(&self) -> bool {
        self.policy.is_none() && self.lot.is_none() && self.since.is_none()
    }

    fn are_none(&self) -> bool {
        self.kind.is_none() && self.are_known_to_the_api()
    }

    /// Warns if no active policy has this name. Does nothing if the caller's role cannot read policies.
    async fn warn_of_policy(&self, api: &Api) {
        let Some(name) = &self.policy else { return };
        let Ok(Policies { adopted, .. }) = api.get(endpoints::POLICIES).await else { return };
        let known = adopted.iter().flat_map(|adopted| &adopted.policies).map(|policy| policy.name.as_str());
        pages::warn(projector::names::unknown("policy", name, known).as_deref());
    }

    /// The devices of the lot in `--lot`, if it was given.
    async fn devices(&self, api: &Api) -> Result<Option<BTreeSet<DeviceId>>> {
        let Some(lot) = self.lot else { return Ok(None) };
        let devices =
            pages::all(api, endpoints::DEVICES.with(&DeviceQuery { lot: Some(lot), ..Default::default() }))
                .await?;
        Ok(Some(devices.into_iter().map(|device| device.device).collect()))
    }

    /// Applies the filters that the API lacks.
    fn matches(&self, case: &CaseView, of_lot: Option<&BTreeSet<DeviceId>>) -> bool {
        let is_of_lot =
            |devices: &BTreeSet<DeviceId>| case.device.is_some_and(|device| devices.contains(&device));
        self.policy.as_ref().is_none_or(|policy| case.policy.as_ref() == Some(policy))
            && self.since.is_none_or(|since| !since.is_after(case.opened, case.opened_at))
            && of_lot.is_none_or(is_of_lot)
    }

    /// The open, undecided cases in which a step was taken.
    async fn undecided(&self, api: &Api) -> Result<Vec<CaseNumber>> {
        let query = CaseQuery { open: Some(true), kind: self.kind, ..Default::default() };
        self.warn_of_policy(api).await;
        let of_lot = self.devices(api).await?;
        let cases = pages::all(api, endpoints::CASES.with(&query)).await?;
        let is_wanted = |case: &&CaseView| {
            case.step.is_some() && case.decision.is_none() && self.matches(case, of_lot.as_ref())
        };
        Ok(cases.iter().filter(is_wanted).map(|case| case.case).collect())
    }
}

async fn decide(global: &Global, arguments: DecideArguments) -> Result<()> {
    let DecideArguments { mut cases, filter, all, reverse, signature: Signature { reason, by }, yes, .. } =
        arguments;
    if cases.is_empty() && !all && filter.are_none() {
        let why =
            "no cases selected; specify case numbers, or --kind, --policy, --lot, --since, --rule or --all";
        return Err(usage(why));
    }
    let decision = if reverse { Decision::Reversed } else { Decision::Upheld };
    let api = global.api()?;
    let by_condition = cases.is_empty();
    if by_condition {
        cases = filter.undecided(&api).await?;
        let count = counted(cases.len(), "case");
        let question = match decision {
            Decision::Reversed => format!("Reverse {count} and restore service?"),
            Decision::Upheld => format!("Uphold {count}?"),
        };
        if !cases.is_empty() && !yes && !arguments.dry_run && !agrees(&question)? {
            return global.print(&DecidedCases { cases: Vec::new() }, |_| "nothing was changed".to_owned());
        }
    }
    if arguments.dry_run {
        return print_selection(global, &cases, "case");
    }
    let mut decided = DecidedCases { cases: Vec::with_capacity(cases.len()) };
    let send = async |some: &[CaseNumber]| {
        let request = DecideCases { cases: some.to_vec(), decision, by: by.clone(), reason: reason.clone() };
        decided.cases.extend(api.post(endpoints::DECIDE_CASES, &request).await?.cases);
        Ok(())
    };
    send_in_parts(global, (cases.len(), "case"), cases.chunks(CASES_MAX), send).await?;
    global.print(&decided, |decided| human_decided(decided, decision, by_condition))?;
    let refused = decided.cases.iter().filter(|case| case.done.is_none()).count();
    fail_if_refused(refused, cases.len(), "case")
}

async fn decide_rule(global: &Global, rule: String, arguments: DecideArguments) -> Result<()> {
    let DecideArguments { reverse, signature: Signature { reason, by }, yes, .. } = arguments;
    let api = global.api()?;
    let FlagGroups { through, groups, .. } = api
        .get(
            endpoints::LIST_FLAG_GROUPS
                .with(&FlagGroupQuery { rule: Some(rule.clone()), only_stopped: None }),
        )
        .await?;
    let contents =
        |group: &FlagGroup| format!("{} of {}", group_contents(group), joined(group.flags.keys(), ", "));
    if arguments.dry_run {
        return global
            .print(&groups, |groups| joined(groups.iter().map(contents), "") + "\nnothing was changed");
    }
    if let Some(group) = groups.first().filter(|group| !yes && !group.flags.is_empty()) {
        let question = match reverse {
            true => format!("Reverse {}, and restore service?", contents(group)),
            false => format!("Uphold {}, and run the held steps?", contents(group)),
        };
        if !agrees(&question)? {
            return Err(coded(FAILED, "nothing was changed"));
        }
    }
    let decision = if reverse { Decision::Reversed } else { Decision::Upheld };
    let request = DecideFlagGroup { rule, through, decision, by, reason };
    let decided = api.post(endpoints::DECIDE_FLAG_GROUP, &request).await?;
    global.print(&decided, |DecidedFlagGroup { index, group, .. }| match group.flags.is_empty() {
        true => format!("no flags of {} are left to decide together", group.rule),
        false => format!("{decision} {}, at log index {index}", contents(group)),
    })?;
    let left = match left_undecided(&decided) {
        None if reverse => reinstatement_advice(&still_upheld(&api, &request.rule).await?),
        left => left,
    };
    left.map_or(Ok(()), |why| Err(answered(REFUSED, why)))
}

fn reinstatement_advice(upheld: &[CaseView]) -> Option<String> {
    (!upheld.is_empty()).then(|| {
        format!(
            "an earlier decision keeps {} in force. To restore service, pass these devices to `muster device \
             reinstate --list FILE`:\n{}",
            counted(upheld.len(), "case"),
            joined(upheld.iter().filter_map(|case| case.device), "\n")
        )
    })
}

/// One line per case that was given by number. For cases selected by filters, only rejected ones get a line.
fn human_decided(decided: &DecidedCases, decision: Decision, by_condition: bool) -> String {
    let said = decided.cases.iter().filter_map(|case| match (&case.done, &case.refused) {
        (Some(_), _) if by_condition => None,
        (Some(done), _) if done.duplicate => Some(format!("{} was already {decision}", case.case)),
        (Some(done), _) => Some(format!("{} {decision} at log index {}", case.case, done.index)),
        (None, why) => {
            Some(format!("{} refused: {}", case.case, why.as_deref().unwrap_or("no reason given")))
        }
    });
    let last = decided.cases.iter().filter_map(|case| Some(case.done.as_ref()?.index)).max();
    let sum = match last {
        _ if !by_condition => None,
        None => Some("no matching case is awaiting a decision".to_owned()),
        Some(last) => {
            let done = decided.cases.iter().filter(|case| case.done.is_some()).count();
            Some(format!("{} {decision}, the last at log index {last}", counted(done, "case")))
        }
    };
    sum.into_iter().chain(said).collect::<Vec<_>>().join("\n")
}

const COLUMNS: &[Column<CaseView>] = &[
    ("case", |case| case.case.to_string()),
    ("status", |case| case.standing.as_str().to_owned()),
    ("step", what),
    ("until", |case| end(case.until)),
    ("rule", |case| case.rule_name.clone()),
    ("label", |case| or_dash(case.label.as_ref())),
    ("subject", |case| case.subject.to_string()),
    ("opened", |case| case.opened_at.to_string()),
    ("decision", |case| match &case.decision {
        None if case.confirmed => "confirmed".to_owned(),
        decision => or_dash(decision.as_ref().map(|decided| decided.decision)),
    }),
];

/// The step that was taken or that awaits approval.
fn what(case: &CaseView) -> String {
    let asked = case.asks.as_ref().filter(|asks| !asks.settled).map(|asks| format!("{}?", asks.kind));
    asked.unwrap_or_else(|| or_dash(case.step))
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::time::Timestamp;
    use serde_json::json;
    use testkit::views::example_case;

    #[test]
    fn cases_are_filtered_by_policy_lot_and_time() {
        let filter = |policy: Option<&str>, since| FilterArguments {
            kind: Some(FlagKind::Clone),
            policy: policy.map(ToOwned::to_owned),
            lot: None,
            since,
        };
        let case = example_case(json!({}));
        let [of_lot, of_another] = [1, 2].map(|byte| BTreeSet::from([DeviceId::from_bytes([byte; 16])]));
        let opened = |millis| Some(Moment::Time(Timestamp::from_millis(millis)));
        assert!(filter(Some("clone"), opened(1_790_000_000_000)).matches(&case, Some(&of_lot)));
        assert!(!filter(Some("clone"), None).matches(&case, Some(&of_another)));
        assert!(!filter(Some("other"), None).matches(&case, None));
        assert!(!filter(None, opened(1_790_000_000_001)).matches(&case, None));
    }

    #[test]
    fn a_bulk_decision_prints_only_the_count_and_the_refused_cases() {
        let case = |number: u32, refused: Option<&str>| {
            let done = refused.is_none().then_some(json!({ "index": 900, "duplicate": false }));
            json!({ "case": CaseNumber::of(number), "done": done, "refused": refused })
        };
        let cases: Vec<_> =
            (0..1_200).map(|number| case(number, None)).chain([case(1_200, Some("why"))]).collect();
        let decided: DecidedCases = serde_json::from_value(json!({ "cases": cases })).unwrap();
        let text = human_decided(&decided, Decision::Reversed, true);
        let refused = format!("{} refused: why", CaseNumber::of(1_200));
        assert_eq!(text, format!("1,200 cases reversed, the last at log index 900\n{refused}"));
    }
}
