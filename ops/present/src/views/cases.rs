//! Items that need an operator's decision: cases, worst first, and flags without a case.

use crate::listing::pages;
use crate::output::{counted, joined};
use anyhow::Result;
use events::ids::FlagId;
use events::vocabulary::shared::OperationKind;
use nodes_api::endpoint::{Address, NoBody};
use nodes_api::{CaseQuery, DecidedFlagGroup, FlagGroupQuery, FlagQuery, HeldQuery, endpoints};
use nodes_client::Api;
use nodes_client::exit::catch_refusal;
use projector::view::{FlagGroup, FlagGroups, FlagView};
use projector::{CaseStatus, CaseView, HeldStep};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Items per request.
pub const PAGE: usize = 1_000;
/// The maximum number of items that are read from one list, and the time limit for that.
const READ_MAX: usize = 10_000;
const READ_FOR: Duration = Duration::from_secs(3);
/// The time limit for optional details. Then the results so far are shown.
pub(super) const LOOK_FOR: Duration = Duration::from_millis(500);

/// Filters for flags, cases and held steps. An empty text selects everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selection<'a> {
    /// The name of a rule.
    pub rule: &'a str,
    /// The result of [`grouped_rules`].
    pub except_groups: &'a str,
}

impl Selection<'_> {
    #[must_use]
    pub fn held_steps(self) -> HeldQuery {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        HeldQuery { rule: given(self.rule), except_groups: given(self.except_groups), ..Default::default() }
    }

    #[must_use]
    pub fn open_cases(self) -> CaseQuery {
        let HeldQuery { rule, except_groups, .. } = self.held_steps();
        CaseQuery { open: Some(true), rule, except_groups, ..Default::default() }
    }

    #[must_use]
    pub fn open_flags(self) -> FlagQuery {
        let HeldQuery { rule, except_groups, .. } = self.held_steps();
        FlagQuery { open: Some(true), rule, except_groups, ..Default::default() }
    }
}

/// The rules that are shown as one item each. A user who may not read them gets none.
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

/// The cases of a rule that stay in force after its flags are reversed together, because they were upheld earlier.
pub async fn still_upheld(api: &Api, rule: &str) -> Result<Vec<CaseView>> {
    let query = Selection { rule, except_groups: "" }.open_flags();
    let flags = pages::all(api, endpoints::FLAGS.with(&query)).await?;
    let flags = BTreeSet::from_iter(flags.iter().map(|flag| flag.id));
    let open = CaseQuery { open: Some(true), ..Default::default() };
    let mut cases = pages::all(api, endpoints::CASES.with(&open)).await?;
    cases.retain(|case| case.confirmed && case.step.is_some() && flags.contains(&case.flag));
    Ok(cases)
}

/// Everything that needs a decision. A flag with a case or a held step is not listed again among the flags.
#[derive(Debug, Default)]
pub struct PendingDecisions {
    /// Cases that need an approval come first, then those with the largest loss, then the oldest.
    pub cases: Vec<CaseView>,
    pub held: Vec<HeldStep>,
    pub flags: Vec<FlagView>,
    /// A list was too long to read completely.
    pub is_partial: bool,
}

/// Reads what needs a decision. Cases are read even if they are in a flag group, because they may need an approval.
pub async fn waiting(api: &Api, selection: Selection<'_>) -> Result<PendingDecisions> {
    let of_cases = Selection { except_groups: "", ..selection }.open_cases();
    let (cases, held, flags) = tokio::try_join!(
        read_list(api, endpoints::CASES.with(&of_cases)),
        read_list(api, endpoints::HELD_STEPS.with(&selection.held_steps())),
        read_list(api, endpoints::FLAGS.with(&selection.open_flags()))
    )?;
    let is_partial = cases.is_partial || held.is_partial || flags.is_partial;
    let mut pending =
        PendingDecisions { cases: cases.items, held: held.items, flags: flags.items, is_partial };
    let of_held = pending.held.iter().map(|step| step.flag);
    let listed: BTreeSet<FlagId> = pending.cases.iter().map(|case| case.flag).chain(of_held).collect();
    pending.cases.retain(needs_decision);
    pending.flags.retain(|flag| !listed.contains(&flag.id));
    pending.cases.sort_by_key(|case| {
        (case.standing != CaseStatus::Asks, std::cmp::Reverse(weight(case)), case.opened_at)
    });
    Ok(pending)
}

/// Cases that are decided or over, the latest first. An empty `rule` selects all rules.
pub async fn decided(api: &Api, rule: &str) -> Result<Listed<CaseView>> {
    let selection = Selection { rule, except_groups: "" };
    let query = CaseQuery { open: None, ..selection.open_cases() };
    let mut cases = read_list(api, endpoints::CASES.with(&query)).await?;
    cases
        .items
        .retain(|case| case.decision.is_some() || case.confirmed || case.standing == CaseStatus::Ended);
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

/// The items of a list, or its beginning.
#[derive(Debug)]
pub struct Listed<T> {
    pub items: Vec<T>,
    pub is_partial: bool,
}

/// Returns no items if the user may not read the list.
pub async fn read_list<P: pages::Page>(api: &Api, list: impl Address<NoBody, P>) -> Result<Listed<P::Item>> {
    let began = Instant::now();
    let mut items = Vec::new();
    let take = |page| {
        items.extend(page);
        Ok(began.elapsed() < READ_FOR)
    };
    let has_more = catch_refusal(pages::read::<P>(api, list, READ_MAX, take).await)?;
    Ok(Listed { items, is_partial: has_more.unwrap_or(false) })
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
