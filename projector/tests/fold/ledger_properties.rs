//! Rules that hold for any mix of payments, refunds, holds and cancellations.

use crate::ledger::{LICENSE, by_shop, credit, details, may_play, period, refund, subscriber};
use crate::subscriptions::signed;
use crate::world::{DAY, World};
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, End, HoldAuthority, HoldName, LedgerChange};
use events::vocabulary::{LedgerChanged, LicenseResumed};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

const ACTORS: [(&str, HoldAuthority); 4] = [
    ("shop", HoldAuthority::None),
    ("other shop", HoldAuthority::None),
    ("billing", HoldAuthority::AllButFraud),
    ("operator", HoldAuthority::All),
];

#[derive(Clone, Copy, Debug)]
struct Step {
    kind: u8,
    actor: usize,
    choice: usize,
    offset: u64,
    days: u64,
}

fn step() -> impl Strategy<Value = Step> {
    (0..13_u8, 0..ACTORS.len(), 0..12_usize, 0..20_u64, 1..40_u64)
        .prop_map(|(kind, actor, choice, offset, days)| Step { kind, actor, choice, offset, days })
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(), 0..20)
}

impl Step {
    fn starts(self, world: &World) -> Timestamp {
        Timestamp::from_millis(world.now().as_millis() + self.offset * DAY - 12 * DAY)
    }

    fn payment(self, world: &World, reference: &str) -> LedgerChanged {
        if self.kind.is_multiple_of(3) {
            credit(reference, self.days)
        } else {
            period(reference, self.starts(world), self.days)
        }
    }

    /// Always appends one log entry.
    fn take(self, world: &mut World) {
        let reference = format!("in-{}", self.choice);
        let name = [HoldName::Pause, HoldName::Unpaid, HoldName::Fraud][self.choice % 3];
        let later = world.now().plus_millis(self.days * DAY);
        let change = match self.kind {
            0..3 => self.payment(world, &reference).change,
            3 => LedgerChange::Refund { reference },
            4 | 5 => LedgerChange::PlaceHold {
                name,
                reference: None,
                starts: Some(self.starts(world)),
                until: End::At(later),
            },
            6 => LedgerChange::LiftHold { name: (self.choice > 2).then_some(name), reference: None },
            7 if self.choice < 6 => LedgerChange::Cancel { ends: Some(later) },
            7 => LedgerChange::WithdrawCancellation,
            8 => LedgerChange::Undo { change: details(world).holds.last().map_or(0, |hold| hold.index) },
            9 => return drop(world.tell(signed!(LicenseResumed { license: LICENSE }))),
            _ => return world.wait(self.days * DAY / 4),
        };
        // Staff are refused a payment that adds nothing, so its effect would depend on the other payments.
        let (name, authority) = ACTORS[if self.kind < 4 { 0 } else { self.actor }];
        world.tell(LedgerChanged { actor: Actor { name: name.into(), authority }, ..by_shop(change) });
    }
}

/// Whether the terminal plays, and its unused credit: after each later step, and then for three months.
fn service(earlier: &[Step], between: impl FnOnce(&mut World), later: &[Step]) -> Vec<(bool, u64)> {
    let (mut world, terminal) = subscriber();
    earlier.iter().for_each(|step| step.take(&mut world));
    between(&mut world);
    let wait = Step { kind: u8::MAX, actor: 0, choice: 0, offset: 0, days: 13 };
    let observe = |step: &Step| {
        step.take(&mut world);
        (may_play(&world, &terminal), details(&world).term.credit_seconds)
    };
    later.iter().chain(&[wait; 28]).map(observe).collect()
}

proptest! {
    #![proptest_config(Config { cases: 96, rng_seed: RngSeed::Fixed(58), failure_persistence: None, ..Config::default() })]

    #[test]
    fn a_payment_never_shortens_service_or_reduces_credit(earlier in steps(), extra in step(), later in steps()) {
        let without = service(&earlier, |world| world.wait(0), &later);
        let with = service(&earlier, |world| world.accept(extra.payment(world, "extra")), &later);
        for (with, without) in with.iter().zip(&without) {
            prop_assert!(with.0 >= without.0 && with.1 >= without.1, "{with:?} < {without:?}");
        }
    }

    #[test]
    fn a_payment_and_its_refund_equal_neither(earlier in steps(), extra in step(), meanwhile in steps()) {
        let run = |is_paid: bool| {
            let between = |world: &mut World| {
                if is_paid { world.accept(extra.payment(world, "extra")) } else { world.wait(0) }
                meanwhile.iter().for_each(|step| step.take(world));
                if is_paid { world.accept(refund("extra")) } else { world.wait(0) }
            };
            service(&earlier, between, &[])
        };
        prop_assert_eq!(run(true), run(false));
    }

    #[test]
    fn order_and_duplicates_of_dated_payments_and_refunds_do_not_matter(
        earlier in steps(),
        invoices in prop::collection::vec((0..70_u64, 1..30_u64), 6),
        deliveries in prop::collection::vec((0..6_usize, prop::bool::weighted(0.2)), 1..16),
    ) {
        let run = |order: &[(usize, bool)]| {
            let deliver = |world: &mut World| {
                let start = world.now();
                for &(at, is_refund) in order {
                    let (reference, (offset, days)) = (format!("invoice-{at}"), invoices[at]);
                    let payment = period(&reference, start.plus_millis(offset * DAY), days);
                    world.tell(if is_refund { refund(&reference) } else { payment });
                    world.wait(DAY);
                }
                world.wait(start.plus_millis(17 * DAY).millis_since(world.now()));
            };
            service(&earlier, deliver, &[])
        };
        let mut ordered = deliveries.clone();
        ordered.sort_unstable();
        ordered.dedup();
        prop_assert_eq!(run(&deliveries), run(&ordered));
    }

    #[test]
    fn nobody_lifts_a_hold_without_the_right(steps in prop::collection::vec(step(), 60)) {
        let (mut world, terminal) = subscriber();
        for step in steps {
            let before = details(&world).holds;
            step.take(&mut world);
            let after = details(&world).holds;
            let (actor, _) = ACTORS[step.actor];
            for hold in before.iter().filter(|hold| hold.is_open()) {
                let has_right = hold.owner.as_deref() == Some(actor)
                    || actor == "operator"
                    || actor == "billing" && hold.name != "fraud";
                let is_kept = after.iter().any(|it| (it.index, it.until) == (hold.index, hold.until));
                prop_assert!(has_right || is_kept, "{actor} changed {hold:?}");
            }
            prop_assert!(!may_play(&world, &terminal) || after.iter().all(|hold| hold.status != "active"));
        }
    }
}
