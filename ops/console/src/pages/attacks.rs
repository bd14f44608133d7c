//! The list of attacks on the overview page: what is happening, who is affected, what muster did and will do next, and
//! links to pending decisions.

use super::cases::{link, subject};
use super::finding::standing_on;
use super::flag_groups::overview_row;
use super::in_common::in_words;
use super::labels::Labels;
use super::parts::{since, words};
use super::rule_titles::RuleTitles;
use events::ids::{DeviceId, FlagId};
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, OperationKind};
use futures::StreamExt as _;
use maud::{Html, html};
use ops_present::listing::pages;
use ops_present::output::{counted, thousands};
use ops_present::views::cases::{Listed, Selection, grouped_rules, read_list};
use ops_present::views::series::DAY_MILLIS;
use ops_present::views::shared_properties::{Distinction, distinctions};

use nodes_api::endpoints;
use nodes_client::Api;
use projector::rule::default_title;
use projector::view::{FlagGroup, FlagGroups, FlagSubject, FlagView};
use projector::{CaseStatus, CaseView, EscalationView};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How many recent flags are read. The flag counts come from the state, and are not subject to this limit.
const LATEST: usize = 200;
/// The time limit for that. Most flags of a long history are closed.
const LOOK_FOR: Duration = Duration::from_millis(300);
const SUBJECTS_SHOWN: usize = 3;
/// The number of concurrent requests. A node allows each caller only a few.
const ASKED_AT_ONCE: usize = 4;

/// All open flags of one rule.
pub(super) struct Attack {
    rule: String,
    title: String,
    /// Unknown if none of its flags is among the latest.
    kind: Option<FlagKind>,
    count: u32,
    /// Only experimental rules detected the attack, so no policy responds to it.
    is_on_trial: bool,
    latest: Timestamp,
    /// The latest subjects, with the labels that are known.
    subjects: Vec<(FlagSubject, Option<String>)>,
    /// The number of cases by automated step, and by whether the step affected only copies.
    taken: BTreeMap<(OperationKind, bool), usize>,
    asks: usize,
    /// Steps that the circuit breaker is blocking.
    held: usize,
    /// There are too many cases or held steps to count them all.
    is_partial: bool,
    /// The escalation state of the most recent subject that has no case.
    ladder: Option<EscalationView>,
    /// What sets its latest devices apart from the fleet, if there are many.
    common: Vec<Distinction>,
}

/// Fetches the details of the open flags, except those of stopped rules. `open` has the count for each rule, and `now`
/// is the log time.
pub(super) async fn read(
    api: &Api,
    open: &BTreeMap<String, u32>,
    stopped: &FlagGroups,
    now: Timestamp,
) -> Vec<Attack> {
    let open = if stopped.groups.is_empty() { open } else { &stopped.other_flags };
    if open.values().all(|count| *count == 0) {
        return Vec::new();
    }
    let ungrouped = Selection { rule: "", except_groups: &grouped_rules(stopped) };
    let (titles, flags, cases, held) = tokio::join!(
        RuleTitles::read(api),
        pages::first(api, endpoints::FLAGS.with(&ungrouped.open_flags()), LATEST, LOOK_FOR),
        read_list(api, endpoints::CASES.with(&ungrouped.open_cases())),
        read_list(api, endpoints::HELD_STEPS.with(&ungrouped.held_steps()))
    );
    // If a list cannot be read, the rest of the page is still shown.
    let flags = flags.unwrap_or_default();
    let cases = cases.unwrap_or(Listed { items: Vec::new(), is_partial: true });
    let held = held.unwrap_or(Listed { items: Vec::new(), is_partial: true });
    let is_partial = cases.is_partial || held.is_partial;
    let attack = |(rule, &count): (&String, &u32)| {
        let held = held.items.iter().filter(|step| step.rule_name == *rule).count();
        (
            Attack {
                held,
                is_partial,
                title: titles.title(rule),
                ..attack_of(rule, count, &flags, &cases.items)
            },
            without_case(rule, &flags, &cases.items),
        )
    };
    let mut attacks: Vec<_> = open.iter().filter(|(_, count)| **count > 0).map(attack).collect();
    attacks.sort_by_key(|(attack, _)| (attack.is_over(now), attack.weight()));
    let shown = attacks.iter().filter(|(attack, _)| !attack.is_over(now));
    let shown = shown.flat_map(|(attack, _)| attack.subjects.iter().take(SUBJECTS_SHOWN));
    let unnamed = shown.filter(|(_, label)| label.is_none()).filter_map(|(subject, _)| subject.device());
    let labels = Labels::of(api, unnamed.collect()).await;
    for (subject, label) in attacks.iter_mut().flat_map(|(attack, _)| &mut attack.subjects) {
        *label = label.take().or_else(|| labels.get(subject.device()).map(ToOwned::to_owned));
    }
    let asked = attacks.into_iter().enumerate().map(|(at, (mut attack, flag))| async move {
        if let Some(flag) = flag.filter(|_| !attack.is_answered() && !attack.is_over(now)) {
            let detail = api.get(endpoints::SHOW_FLAG.at(flag)).await.ok();
            let ladders = detail.into_iter().flat_map(|detail| detail.ladders);
            // For each policy, a subject's flags of one kind share an escalation state. Nodes of 0.5.0 report
            // `code_reuse` for rules that have no kind.
            let is_shared = attack.kind.is_some_and(|kind| kind != FlagKind::CodeReuse);
            let acting = ladders.filter(|ladder| !ladder.simulate && (is_shared || ladder.flag == flag));
            attack.ladder = acting.min_by_key(|ladder| ladder.flag != flag);
        }
        // This reads many devices, so do it only for the most severe attack.
        if at == 0 && !attack.is_over(now) {
            let devices: BTreeSet<DeviceId> =
                attack.subjects.iter().filter_map(|(subject, _)| subject.device()).collect();
            attack.common = distinctions(api, &attack.rule, &devices).await;
        }
        attack
    });
    futures::stream::iter(asked).buffered(ASKED_AT_ONCE).collect().await
}

fn attack_of(rule: &str, count: u32, flags: &[FlagView], cases: &[CaseView]) -> Attack {
    let (flags, cases): (Vec<_>, Vec<_>) = (
        flags.iter().filter(|flag| flag.rule() == rule).collect(),
        cases.iter().filter(|case| case.rule_name == rule).collect(),
    );
    let label = |subject: &FlagSubject| {
        cases.iter().find(|case| case.subject == *subject).and_then(|case| case.label.clone())
    };
    let mut subjects = Vec::new();
    for flag in &flags {
        if !subjects.iter().any(|(known, _)| *known == flag.subject) {
            subjects.push((flag.subject.clone(), label(&flag.subject)));
        }
    }
    let mut taken = BTreeMap::new();
    for case in cases.iter().filter(|case| case.standing == CaseStatus::InForce) {
        if let Some(step) = case.step {
            // `way_back` is empty if the owner lost nothing, and only copies were affected.
            *taken.entry((step, case.way_back.is_empty())).or_default() += 1;
        }
    }
    Attack {
        rule: rule.to_owned(),
        title: String::new(),
        kind: flags.first().and_then(|flag| flag.raises),
        count,
        is_on_trial: !flags.is_empty() && flags.iter().all(|flag| flag.reports_only()),
        latest: flags.iter().map(|flag| flag.raised_at).max().unwrap_or_default(),
        subjects,
        taken,
        asks: cases.iter().filter(|case| case.standing == CaseStatus::Asks).count(),
        held: 0,
        is_partial: false,
        ladder: None,
        common: Vec::new(),
    }
}

/// The latest flag for which automation opened no case.
fn without_case(rule: &str, flags: &[FlagView], cases: &[CaseView]) -> Option<FlagId> {
    let of_rule = flags.iter().filter(|flag| flag.rule() == rule && !flag.reports_only());
    of_rule.map(|flag| flag.id).find(|flag| !cases.iter().any(|case| case.flag == *flag))
}

impl Attack {
    /// The sort key, most severe first: awaiting a decision, acted on by automation, not acted on, experimental.
    fn weight(&self) -> (bool, bool, bool, std::cmp::Reverse<u32>) {
        let waits = self.asks + self.held > 0;
        (self.is_on_trial, !waits, self.taken.is_empty(), std::cmp::Reverse(self.count))
    }

    /// Whether automation has taken a step, or has one that is held or awaits approval.
    fn is_answered(&self) -> bool {
        self.asks + self.held > 0 || !self.taken.is_empty()
    }

    /// Whether the attack is experimental, or has no taken or pending step and no new detection for a day.
    fn is_over(&self, now: Timestamp) -> bool {
        self.is_on_trial || (!self.is_answered() && now.millis_since(self.latest) > DAY_MILLIS)
    }

    /// What automation did and does next.
    fn reaction(&self) -> Html {
        let waits = |count: usize, list: &str, one: &str, many: &str| {
            html! {
                @if count > 0 {
                    " " a href={ (link(&self.rule)) "#" (list) } { strong { (thousands(count)) " " (if count == 1 { one } else { many }) } } "."
                }
            }
        };
        let taken: Vec<_> =
            self.taken.iter().map(|(&(step, of_copy), &count)| did(step, of_copy, count)).collect();
        html! {
            @if self.is_answered() {
                p {
                    @if !taken.is_empty() { "Muster " strong { (taken.join(", ")) } "." }
                    (waits(self.asks, "asking", "step needs your approval", "steps need your approval"))
                    (waits(self.held, "held", "step is held by the circuit breaker", "steps are held by the circuit breaker"))
                    @if self.is_partial { " There may be more, because not all cases could be read." }
                }
            }
            @else if let Some(ladder) = &self.ladder { (standing_on(ladder)) }
            @else { p.quiet { "No automated action follows. An operator must decide." } }
        }
    }
}

/// The step that automation took, as a phrase to follow “Muster”. `of_copy` means that the legitimate terminals keep
/// their service.
fn did(step: OperationKind, of_copy: bool, count: usize) -> String {
    let copies = || format!("{} {}", thousands(count), if count == 1 { "copy" } else { "copies" });
    let devices = || if of_copy { copies() } else { counted(count, "device") };
    match step {
        OperationKind::Restrict => format!("restricted {}", devices()),
        OperationKind::Revoke => format!("revoked {}", devices()),
        OperationKind::Throttle => format!("throttled {}", devices()),
        OperationKind::BanSource => format!("banned {}", counted(count, "source")),
        OperationKind::SuspendLicense => format!("suspended {}", counted(count, "license")),
        other => format!("issued {} for {}", words(other.as_str()), devices()),
    }
}

/// The title of a rule that has open flags.
pub(super) fn title_of(rule: &str, attacks: &[Attack], stopped: &[FlagGroup]) -> String {
    let of_attack = attacks.iter().find(|attack| attack.rule == rule).map(|attack| attack.title.clone());
    let of_group = || stopped.iter().find(|group| group.rule == rule)?.title.clone();
    of_attack.or_else(of_group).unwrap_or_else(|| default_title(rule))
}

/// The number of attacks that are ongoing or await a decision.
pub(super) fn serious(attacks: &[Attack], now: Timestamp) -> usize {
    attacks.iter().filter(|attack| !attack.is_over(now)).count()
}

/// Renders the ongoing attacks, followed by the names of the others.
pub(super) fn list(attacks: &[Attack], stopped: &[FlagGroup], now: Timestamp) -> Html {
    let (others, present): (Vec<_>, Vec<_>) = attacks.iter().partition(|attack| attack.is_over(now));
    html! {
        @if !present.is_empty() || !stopped.is_empty() {
            section.panel.attacks #attacks {
                h2 { "Attacks" }
                ul {
                    @for group in stopped { li { (overview_row(group, now)) } }
                    @for attack in present { li { (one(attack, now)) } }
                }
            }
        }
        @if !others.is_empty() {
            section.panel.others {
                h2 { "Older and experimental flags" }
                ul.facts { @for attack in others { li { a href=(link(&attack.rule)) { (attack.title) } " " (thousands(attack.count)) } } }
            }
        }
    }
}

fn one(found: &Attack, now: Timestamp) -> Html {
    let Attack { count, latest, subjects, common, .. } = found;
    let more = u64::from(*count).saturating_sub(subjects.len().min(SUBJECTS_SHOWN) as u64);
    html! {
        h3 { a href=(link(&found.rule)) { (found.title) } " " span.count { (thousands(*count)) } }
        div {
        p.facts {
            @for (who, label) in subjects.iter().take(SUBJECTS_SHOWN) { span { (subject(who, label.as_deref())) } }
            @if more > 0 && !subjects.is_empty() { span { "and " (thousands(more)) " more" } }
            @if *latest > Timestamp::ZERO { span { "latest " (since(*latest, now)) } }
        }
        @for distinction in common { p { (in_words(distinction)) } }
        (found.reaction())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ops_present::views::shared_properties::SharedProperty;

    fn clones(held: usize, taken: usize) -> Attack {
        let device = |number| (FlagSubject::Device(DeviceId::from_bytes([number; 16])), None);
        Attack {
            kind: Some(FlagKind::Clone),
            count: 500,
            rule: "clone".to_owned(),
            title: "Copied devices".to_owned(),
            is_on_trial: false,
            latest: Timestamp::from_millis(1_000),
            subjects: (0..5).map(device).collect(),
            taken: [((OperationKind::Restrict, false), taken)].into(),
            asks: 0,
            held,
            is_partial: false,
            ladder: None,
            common: vec![Distinction {
                shared: SharedProperty { property: "source", value: "eu.<b>".to_owned(), devices: 190 },
                examined: 200,
                others: 9_000,
                others_with_it: 0,
            }],
        }
    }

    #[test]
    fn an_attack_shows_affected_devices_actions_taken_and_pending_decisions() {
        let said = one(&clones(30, 1), Timestamp::from_millis(61_000)).into_string();
        for part in [
            "Copied devices",
            "and 497 more",
            "latest <time",
            "<strong>190 of 200</strong> examined devices last connected",
            "eu.&lt;b&gt;",
            "Muster <strong>restricted 1 device</strong>.",
            "30 steps are held by the circuit breaker",
        ] {
            assert!(said.contains(part), "{part}: {said}");
        }
    }

    #[test]
    fn attacks_that_await_a_decision_come_first_and_trials_come_last() {
        let mut attacks = [Attack { is_on_trial: true, ..clones(9, 9) }, clones(0, 9), clones(1, 1)];
        attacks.sort_by_key(Attack::weight);
        assert_eq!(attacks.each_ref().map(|attack| attack.held), [1, 0, 9]);
        assert_eq!(serious(&attacks, Timestamp::ZERO), 2, "a trial alone is no reason to worry");
    }

    #[test]
    fn an_old_attack_that_needs_no_action_is_shown_without_details() {
        let (mut old, days_later) = (clones(0, 0), Timestamp::from_millis(3 * DAY_MILLIS));
        old.taken.clear();
        let said = |now| list(std::slice::from_ref(&old), &[], now).into_string();
        assert!(said(old.latest).contains("and 497 more"), "{}", said(old.latest));
        let later = said(days_later);
        assert!(later.contains("Copied devices") && !later.contains("and 497 more"), "{later}");
        assert_eq!(serious(&[clones(0, 9), clones(1, 0), old], days_later), 2);
    }

    #[test]
    fn a_restricted_copy_is_not_reported_as_a_restricted_customer() {
        let copies = Attack { taken: [((OperationKind::Restrict, true), 2)].into(), ..clones(0, 0) };
        let said = one(&copies, Timestamp::ZERO).into_string();
        assert!(said.contains("restricted 2 copies"), "{said}");
    }
}
