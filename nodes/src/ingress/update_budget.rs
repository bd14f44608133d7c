//! Rate limits update requests. They are unauthenticated, so a source may claim any device.
//!
//! ```text
//!   registered device ──▶ the source's wide bucket ──▶ the (device, source) bucket ──▶ answered
//!   any other sender ─────────────┐   │ drained                │ drained
//!                                 ▼   ▼                        ▼
//!                              the source's narrow bucket ──▶ answered, or rejected and charged to the source
//! ```
//!
//! - A gateway with ten thousand terminals is served as fast as ten thousand sources with one terminal each.
//! - An attacker who knows all device ids can drain only their own source's wide bucket.
//! - An attacker who knows none, or repeats one, gets the narrow bucket.
//! - Each pair has its own bucket, since a flood of many pairs would otherwise drain those of legitimate terminals. The
//!   wide bucket is checked first, so that one source has a bounded number of pairs. If the table still fills up, new
//!   pairs are limited like unknown devices.

use super::buckets::{Buckets, Rate};
use events::ids::{Slot, SourceId};
use std::hash::{BuildHasher as _, RandomState};

/// Requests of one device through one source. A rollout needs a few: which offer, whether it is still valid, and once
/// more after a restart.
const PAIR_RATE: Rate = Rate { burst: 16, every_millis: 5_000 };
/// The maximum number of (device, source) buckets. Each takes about 24 bytes while it is not full.
const PAIRS_MAX: usize = 262_144;
/// Requests of one source for known devices: three for each terminal of a large gateway at once, then a thousand a
/// second, which cost a node about one hundredth of a core.
const WIDE_RATE: Rate = Rate { burst: 32_768, every_millis: 1 };
/// Requests of one source that name no known device: enough for the terminals without a key of a site that boots,
/// then one every other second.
const NARROW_RATE: Rate = Rate { burst: 256, every_millis: 2_000 };
const SOURCES_MAX: usize = 4_096;

pub(super) struct UpdateBudget {
    pairs: Buckets<(Slot, u64)>,
    hasher: RandomState,
    wide: Buckets<SourceId>,
    narrow: Buckets<SourceId>,
}

impl UpdateBudget {
    pub fn new() -> Self {
        UpdateBudget {
            pairs: Buckets::new(PAIR_RATE, PAIRS_MAX),
            hasher: RandomState::new(),
            wide: Buckets::new(WIDE_RATE, SOURCES_MAX),
            narrow: Buckets::new(NARROW_RATE, SOURCES_MAX),
        }
    }

    /// Whether one more request of `source` is answered; `device` is the one that it names, if the registry has it.
    pub fn take(&mut self, source: &SourceId, device: Option<Slot>, now: u64) -> bool {
        let is_expected = device.is_some_and(|slot| {
            let pair = (slot, self.hasher.hash_one(source.as_str()));
            self.wide.take(source.clone(), now) && self.pairs.take(pair, now)
        });
        is_expected || self.narrow.take(source.clone(), now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMINALS: u32 = 10_000;

    fn source(name: &str) -> SourceId {
        name.parse().unwrap()
    }

    /// How many of the requests are answered.
    fn answered(
        budget: &mut UpdateBudget,
        from: &SourceId,
        devices: impl Iterator<Item = Option<Slot>>,
        now: u64,
    ) -> usize {
        devices.filter(|device| budget.take(from, *device, now)).count()
    }

    /// Each terminal asks for the offer, again after its download, and once more after its restart.
    #[test]
    fn a_gateway_with_ten_thousand_terminals_rolls_out_at_full_speed_and_is_refused_nothing() {
        let (mut budget, gateway) = (UpdateBudget::new(), source("gateway"));
        for asked in 0..3 {
            let all = answered(&mut budget, &gateway, (0..TERMINALS).map(Slot).map(Some), asked * 5_000);
            assert_eq!(all, TERMINALS as usize, "round {asked}");
        }
        // The same holds for each further rollout.
        for hour in 1..24 {
            let all = answered(&mut budget, &gateway, (0..TERMINALS).map(Slot).map(Some), hour * 3_600_000);
            assert_eq!(all, TERMINALS as usize, "hour {hour}");
        }
    }

    #[test]
    fn a_nats_user_that_names_many_unknown_devices_gets_few_answers() {
        let (mut budget, flooder) = (UpdateBudget::new(), source("flooder"));
        let strangers = || std::iter::repeat_n(None, 100_000);
        assert_eq!(answered(&mut budget, &flooder, strangers(), 0), 256);
        assert_eq!(answered(&mut budget, &flooder, strangers(), 60_000), 30, "one every other second");
    }

    #[test]
    fn a_nats_user_that_repeats_one_device_gets_that_devices_budget_and_the_narrow_bucket() {
        let (mut budget, flooder) = (UpdateBudget::new(), source("flooder"));
        let one = || std::iter::repeat_n(Some(Slot(7)), 100_000);
        assert_eq!(answered(&mut budget, &flooder, one(), 0), 16 + 256);
        assert_eq!(answered(&mut budget, &flooder, one(), 60_000), 12 + 30);
    }

    /// Many sources flood at once, each with all ids. The table is full, and a new device is still answered.
    #[test]
    fn a_full_table_leaves_a_new_device_the_narrow_bucket() {
        let mut budget = UpdateBudget::new();
        for flooder in 0..12 {
            answered(&mut budget, &source(&format!("flooder-{flooder}")), (0..40_000).map(Slot).map(Some), 0);
        }
        assert_eq!(answered(&mut budget, &source("home"), std::iter::once(Some(Slot(7))), 0), 1);
        let gateway = source("gateway");
        let served = answered(&mut budget, &gateway, (0..TERMINALS).map(Slot).map(Some), 60_000);
        assert_eq!(served, TERMINALS as usize, "soon forgotten");
    }

    /// The worst that one source can do: it names a million devices that all are in the registry.
    #[test]
    fn a_nats_user_that_names_every_device_gets_a_bounded_number_of_answers() {
        let (mut budget, flooder) = (UpdateBudget::new(), source("flooder"));
        let fleet = || (0..1_000_000).map(Slot).map(Some);
        assert_eq!(answered(&mut budget, &flooder, fleet(), 0), 32_768 + 256);
        let later = answered(&mut budget, &flooder, fleet(), 10_000);
        assert!(later <= 10_000 + 5, "a thousand a second: {later}");
    }

    #[test]
    fn a_flood_that_spoofs_a_gateways_terminals_from_another_nats_user_costs_the_gateway_nothing() {
        let (mut budget, gateway, flooder) = (UpdateBudget::new(), source("gateway"), source("flooder"));
        for _ in 0..20 {
            answered(&mut budget, &flooder, (0..TERMINALS).map(Slot).map(Some), 0);
        }
        for asked in 0..3 {
            let served = answered(&mut budget, &gateway, (0..TERMINALS).map(Slot).map(Some), asked);
            assert_eq!(served, TERMINALS as usize, "round {asked}");
        }
    }
}
