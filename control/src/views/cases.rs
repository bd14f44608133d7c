//! Items that need an operator's decision: cases, worst first, and flags without a case.

use crate::listing::pages;
use crate::output::{counted, joined};
use anyhow::Result;
use events::ids::{DeviceId, FlagId, LogIndex};
use events::vocabulary::shared::OperationKind;
use nodes_api::{
    CaseQuery, DecidedFlagGroup, DeviceHistory, FlagGroupQuery, FlagQuery, HeldQuery, endpoints,
};
use nodes_client::Api;
use nodes_client::exit::catch_refusal;
use projector::view::{DeviceHistoryLine, FlagGroup, FlagGroups, FlagView};
use projector::{CaseStatus, CaseView};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Cases per request, which is also the maximum number that is read.
pub const PAGE: usize = 1_000;
/// The time limit for searching old cases. Then the results so far are shown.
pub(super) const LOOK_FOR: Duration = Duration::from_millis(500);
/// The number of cases, worst first, whose evidence is read for the list.
const WITH_HISTORY_MAX: usize = 12;
const DECIDED_SHOWN: usize = 100;

/// Filters for flags, cases and held steps. An empty text selects everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selection<'a> {
    /// The name of a rule, or a flag kind.
    pub rule: &'a str,
    /// The result of [`grouped_rules`].
    pub except_groups: &'a str,
}

impl Selection<'_> {
    #[must_use]
    pub fn held_steps(self) -> HeldQuery {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let kind = self.rule.to_ascii_lowercase().parse().ok();
        let scenario = given(self.rule).filter(|_| kind.is_none());
        HeldQuery { kind, scenario, except_groups: given(self.except_groups), ..Default::default() }
    }

    #[must_use]
    pub fn open_cases(self) -> CaseQuery {
        let HeldQuery { kind, scenario: rule, except_groups, .. } = self.held_steps();
        CaseQuery { open: Some(true), kind, rule, except_groups, ..Default::default() }
    }

    #[must_use]
    pub fn open_flags(self) -> FlagQuery {
        let HeldQuery { kind, scenario, except_groups, .. } = self.held_steps();
        FlagQuery { open: Some(true), kind, scenario, except_groups, ..Default::default() }
    }
}

/// The rules that are shown as one item each. Older nodes have none.
pub async fn flag_groups(api: &Api, only_stopped: bool) -> Result<FlagGroups> {
    let query = FlagGroupQuery { rule: None, only_stopped: Some(only_stopped) };
    Ok(catch_refusal(api.get(endpoints::LIST_FLAG_GROUPS.with(&query)).await)?.unwrap_or_default())
}

/// The value of the filter that omits the contents of these groups.
#[must_use]
pub fn grouped_rules(groups: &FlagGroups) -> String {
    Vec::from_iter(groups.groups.iter().map(|group| group.rule.as_str())).join(",")
}

/// For example, `1,000 flags, 10 cases and 490 held steps`.
#[must_use]
pub fn group_contents(group: &FlagGroup) -> String {
    let flags = counted(group.flags.values().sum::<u32>() as usize, "flag");
    format!(
        "{flags}, {} and {}",
        counted(group.cases as usize, "case"),
        counted(group.held as usize, "held step")
    )
}

/// What a decision for a group left undecided, if anything.
#[must_use]
pub fn left_undecided(decided: &DecidedFlagGroup) -> Option<String> {
    if decided.remaining > 0 {
        return Some(format!(
            "{} changed meanwhile; repeat the decision",
            counted(decided.remaining as usize, "flag")
        ));
    }
    let cases = &decided.group.separate_cases;
    (!cases.is_empty()).then(|| {
        format!(
            "decide these cases individually, because their devices have other flags or restrictions: {}",
            joined(cases, ", ")
        )
    })
}

/// Everything that needs a decision.
#[derive(Debug, Default)]
pub struct PendingDecisions {
    /// Cases in which automation restricted a device or asks for an approval.
    pub cases: Vec<WithHistory<CaseView>>,
    /// Open flags without a case.
    pub findings: Vec<WithHistory<FlagView>>,
}

/// A case or a flag, with its device's history.
#[derive(Debug)]
pub struct WithHistory<T> {
    pub what: T,
    /// `None` if the item is not about a device, or is too far down the list.
    pub story: Option<DeviceHistory>,
}

impl<T> WithHistory<T> {
    /// The lines of the device's history at these log indices.
    pub fn lines_at(&self, evidence: &[LogIndex]) -> impl Iterator<Item = &DeviceHistoryLine> {
        let lines = self.story.iter().flat_map(|story| &story.lines);
        lines.filter(|line| evidence.contains(&line.index))
    }
}

/// Reads the open cases and flags, with the device history for the first ones.
pub async fn waiting(api: &Api, selection: Selection<'_>) -> Result<PendingDecisions> {
    let (cases, findings) = undecided_items(api, selection).await?;
    let (cases, findings) = tokio::join!(
        with_stories(api, cases, |case| case.subject.device()),
        with_stories(api, findings, |flag| flag.subject.device())
    );
    Ok(PendingDecisions { cases, findings })
}

/// Reads the open cases and flags without their device histories.
pub async fn undecided_items(api: &Api, selection: Selection<'_>) -> Result<(Vec<CaseView>, Vec<FlagView>)> {
    let query = selection.open_cases();
    let flags = pages::first(api, endpoints::FLAGS.with(&selection.open_flags()), PAGE, LOOK_FOR);
    let (cases, flags) = tokio::join!(cases_where(api, &query), flags);
    let mut cases = cases?;
    let flags = catch_refusal(flags)?.unwrap_or_default();
    let known: BTreeSet<FlagId> = cases.iter().map(|case| case.flag).collect();
    let findings: Vec<_> = flags.into_iter().filter(|flag| !known.contains(&flag.id)).collect();
    cases.retain(needs_decision);
    // Cases that need an approval come first, then those with the largest loss, then the oldest.
    cases.sort_by_key(|case| {
        (case.standing != CaseStatus::Asks, std::cmp::Reverse(weight(case)), case.opened_at)
    });
    Ok((cases, findings))
}

/// Adds the history to the first items.
async fn with_stories<T>(
    api: &Api,
    items: Vec<T>,
    device: fn(&T) -> Option<DeviceId>,
) -> Vec<WithHistory<T>> {
    let devices: Vec<_> = items.iter().take(WITH_HISTORY_MAX).map(device).collect();
    let stories = futures::future::join_all(devices.into_iter().map(|device| story(api, device))).await;
    let stories = stories.into_iter().chain(std::iter::repeat_with(|| None));
    items.into_iter().zip(stories).map(|(what, story)| WithHistory { what, story }).collect()
}

/// Cases that are decided or over, the latest first.
pub async fn decided(api: &Api, rule: Option<&str>) -> Result<Vec<CaseView>> {
    let selection = Selection { rule: rule.unwrap_or_default(), except_groups: "" };
    let query = CaseQuery { open: None, ..selection.open_cases() };
    let mut cases = cases_where(api, &query).await?;
    cases.retain(|case| case.decision.is_some() || case.confirmed || case.standing == CaseStatus::Ended);
    cases.truncate(DECIDED_SHOWN);
    Ok(cases)
}

#[derive(Clone, Copy, Debug, Default)]
pub struct CaseCount {
    pub count: usize,
    /// Older cases were not read.
    pub is_partial: bool,
}

/// Counts the open cases without a decision, until it has found [`PAGE`] or its time is over.
pub async fn undecided(api: &Api) -> Result<CaseCount> {
    let mut query = CaseQuery { open: Some(true), limit: Some(PAGE), ..Default::default() };
    let mut count = 0;
    let began = Instant::now();
    while let Ok(page) = catch_refusal(api.get(endpoints::CASES.with(&query)).await)? {
        count += page.cases.iter().filter(|case| needs_decision(case)).count();
        query.after = page.next;
        if query.after.is_none() || count >= PAGE || began.elapsed() > LOOK_FOR {
            break;
        }
    }
    Ok(CaseCount { count, is_partial: query.after.is_some() })
}

fn needs_decision(case: &CaseView) -> bool {
    case.standing == CaseStatus::Asks || case.decision.is_none() && !case.confirmed
}

/// Returns no cases for a node of an earlier version, which does not support them.
async fn cases_where(api: &Api, query: &CaseQuery) -> Result<Vec<CaseView>> {
    let cases = pages::first(api, endpoints::CASES.with(query), PAGE, LOOK_FOR).await;
    Ok(catch_refusal(cases)?.unwrap_or_default())
}

/// Errors are ignored, because the case can be decided without the device history.
async fn story(api: &Api, device: Option<DeviceId>) -> Option<DeviceHistory> {
    let device = device?;
    api.get(endpoints::DEVICE_HISTORY.at(device)).await.ok()
}

/// How severe the restriction is.
fn weight(case: &CaseView) -> u8 {
    match case.asks.as_ref().filter(|ask| !ask.settled).map(|ask| ask.kind).or(case.step) {
        Some(OperationKind::Revoke) => 4,
        Some(OperationKind::Restrict) => 3,
        Some(OperationKind::SuspendLicense | OperationKind::BanSource) => 2,
        Some(_) => 1,
        None => 0,
    }
}
