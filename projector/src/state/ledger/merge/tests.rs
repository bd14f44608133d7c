use super::*;
use crate::state::ledger::legacy::LedgerLevel;
use crate::state::ledger::{HoldId, PeriodTerms};
use events::vocabulary::billing::HoldName;
use proptest::prelude::*;

const GRACE_SECONDS: u32 = 30 * 86_400;

fn day(number: u64) -> Timestamp {
    Timestamp::from_millis((20_000 + number) * DAY_MILLIS)
}

#[derive(Clone, Debug)]
enum Change {
    Invoice { days: u64, plan: &'static str },
    Goodwill(u64),
    Credit(u64),
    Pause(u64),
    Resume,
}

fn change() -> impl Strategy<Value = Change> {
    let terms = (prop::sample::select(vec![30, 365, 730]), prop::sample::select(vec!["tv", "tv-sports"]));
    prop_oneof![
        3 => terms.prop_map(|(days, plan)| Change::Invoice { days, plan }),
        1 => (1..30_u64).prop_map(Change::Goodwill),
        1 => (1..30_u64).prop_map(Change::Credit),
        2 => (1..30_u64).prop_map(Change::Pause),
        1 => (30..600_u64).prop_map(Change::Pause),
        1 => Just(Change::Resume),
    ]
}

/// `billed_until` is the day on which the last invoice ends.
fn fact(change: &Change, today: u64, billed_until: &mut u64) -> Fact {
    let reference = format!("payment-{today}");
    let id = HoldId::without_owner(HoldName::Pause);
    match *change {
        Change::Invoice { days, plan } => {
            let starts = today.max(*billed_until);
            *billed_until = starts + days;
            let terms = PeriodTerms { plan: Some(plan.to_owned()), is_goodwill: false };
            Fact::Period { reference, starts: day(starts), until: End::At(day(*billed_until)), terms }
        }
        Change::Goodwill(days) => {
            let terms = PeriodTerms { plan: None, is_goodwill: true };
            Fact::Period { reference, starts: day(today), until: End::At(day(today + days)), terms }
        }
        Change::Credit(days) => Fact::Credit { reference, millis: days * DAY_MILLIS },
        Change::Pause(days) => Fact::Hold { id, starts: day(today), until: End::At(day(today + days)) },
        Change::Resume => Fact::Lift { id },
    }
}

fn service(ledger: &Ledger, now: Timestamp) -> (bool, Option<End>, Option<Timestamp>, u64) {
    let status = ledger.status_with_grace(now, GRACE_SECONDS);
    (status.may_play(), status.ends, status.grace_until, status.unused_millis)
}

fn plan(ledger: &Ledger, now: Timestamp) -> Option<&str> {
    ledger.legacy_deciding_period(now, 0, str::len)?.terms.plan.as_deref()
}

/// A smaller plan waits only while the paid period before it is in the ledger.
fn may_have_merged_previous_period(whole: &Ledger, now: Timestamp) -> bool {
    let horizon = Timestamp::from_millis(now.as_millis() - KEPT_MILLIS);
    let begun = Vec::from_iter(whole.periods().filter(|it| !it.terms.is_goodwill && it.starts <= now));
    begun.iter().rev().nth(1).is_some_and(|previous| has_ended(previous.until, horizon))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn merging_at_level_15_changes_neither_paid_time_nor_grace_nor_the_plan(
        changes in prop::collection::vec((1..120_u64, change()), 2..10),
    ) {
        let mut whole = Ledger { level: LedgerLevel::BEFORE_TIMELINE, ..Ledger::default() };
        let mut merged = whole.clone();
        let (mut today, mut billed_until) = (0, 0);
        for (days, change) in &changes {
            today += days;
            let fact = fact(change, today, &mut billed_until);
            let entry = Entry::new(today, day(today), Origin::Stated, fact);
            whole.entries.push(entry.clone());
            merged.entries.push(entry);
            merged.legacy_merge(day(today), true);
        }
        let paid_until = whole.coverage(u64::MAX).stretches.last().map_or(0, |stretch| stretch.end);
        let last = paid_until.max(day(today + 600).as_millis()) + 430 * DAY_MILLIS;
        for now in (today..).step_by(19).map(day).take_while(|now| now.as_millis() < last) {
            merged.legacy_merge(now, true);
            prop_assert_eq!(service(&merged, now), service(&whole, now), "at {:?}", now);
            if !may_have_merged_previous_period(&whole, now) {
                prop_assert_eq!(plan(&merged, now), plan(&whole, now), "at {:?}", now);
            }
        }
        prop_assert!(merged.entries.len() <= 2, "{merged:?} was not merged");
    }
}

#[test]
fn a_merge_before_level_14_writes_only_the_balance_that_released_nodes_write() {
    let mut billed_until = 0;
    let changes = [Change::Invoice { days: 730, plan: "tv" }, Change::Pause(10)];
    let entries = Vec::from_iter((0..).zip(&changes).map(|(today, change)| {
        let fact = fact(change, today, &mut billed_until);
        Entry::new(today, day(today), Origin::Stated, fact)
    }));
    let mut ledger = Ledger { entries: entries.clone(), level: LedgerLevel::BEFORE_TIMELINE };
    ledger.legacy_merge(day(500), false);
    let balance = Fact::Balance { credit_millis: 10 * DAY_MILLIS, paid_until: Some(day(100)) };
    assert_eq!(Vec::from_iter(ledger.facts()), [&entries[0].fact, &balance]);
}
