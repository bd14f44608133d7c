//! A license's ledger: its payments, holds and cancellations, in the order in which they were recorded.
//! [`Ledger::status`] derives the end date and the service status from them.

mod account;
mod holds;
pub(crate) mod legacy;
mod merge;
mod periods;
mod renewals;
mod status;
mod undo;

pub(crate) use holds::{Hold, HoldId};
pub(crate) use periods::{Period, PeriodTerms, RENEWAL_PREFIX, is_import};
pub(crate) use status::LedgerStatus;

use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};
use legacy::LedgerLevel;
use serde::{Deserialize, Serialize};

/// A ledger with this many entries accepts no further payments, holds or cancellations until old ones are merged.
pub const LEDGER_ENTRIES_MAX: usize = 2_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    pub entries: Vec<Entry>,
    pub level: LedgerLevel,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub index: LogIndex,
    pub recorded: Timestamp,
    pub origin: Origin,
    pub fact: Fact,
    /// The plan of a payment whose request named none. [`Ledger::pack`] stores it last. Since feature level 16.
    #[serde(skip)]
    pub assumed_plan: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// An event stated the fact. An undo removes the entry.
    Stated,
    /// The projector derived the fact from an operation of API version 1, or from other entries.
    Derived,
    /// A request of API version 1 made the entry. An undo removes it, unless a later change depends on it. Since feature
    /// level 14.
    Adapted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Fact {
    Period {
        reference: String,
        starts: Timestamp,
        until: End,
        /// [`Ledger::pack`] stores it after the entries, whose encoding is that of feature level 13.
        #[serde(skip)]
        terms: PeriodTerms,
    },
    /// Time that runs down while no period covers the license and it is not paused.
    Credit {
        reference: String,
        millis: u64,
    },
    /// Removes the payment with this reference, whether it is recorded before or after.
    Refund {
        reference: String,
    },
    /// Replaces the time of all earlier payments and pauses, because API version 1 demands an exact end date.
    EndSet {
        until: End,
    },
    /// What merged entries had left when this one was recorded.
    Balance {
        credit_millis: u64,
        paid_until: Option<Timestamp>,
    },
    /// Replaces an earlier hold with the same ID.
    Hold {
        id: HoldId,
        starts: Timestamp,
        until: End,
    },
    Lift {
        id: HoldId,
    },
    /// Replaces an earlier cancellation. `None` withdraws it.
    Cancellation {
        ends: Option<Timestamp>,
    },
    /// Brings the end of a hold forward. Since feature level 14.
    HoldShortened {
        id: HoldId,
        until: Timestamp,
    },
    /// A cancellation whose date follows the end of the paid time. Since feature level 14.
    CancellationAtPeriodEnd,
    /// Follows a balance: the time that pauses had saved of recurring periods, which postpones the next invoice. Since
    /// feature level 14.
    SavedTime {
        millis: u64,
    },
    /// Follows the period of a renewal, whose date includes all that the license had until then: its credit, and the rest
    /// of its pauses up to `paid_until`. Since feature level 15.
    Renewal {
        paid_until: Timestamp,
    },
    /// Removes all earlier payments with their plans, and ends the paid time. Earlier pauses still save later
    /// payments. Since feature level 15.
    Repaid {
        ends: Timestamp,
    },
    /// Follows a refund of credit: by how much that has shortened the period of a renewal. Since feature level 15.
    RenewalShortened {
        renewal: LogIndex,
        millis: u64,
    },
    /// The time during which an earlier cancellation was in effect. Since feature level 16.
    Interruption {
        starts: Timestamp,
        until: Timestamp,
    },
    /// Goodwill that adds the entitlements of an earlier feature level, and ends with a refund of `payment`. Since feature
    /// level 16.
    Kept {
        payment: Option<String>,
        entitlements: Vec<String>,
        starts: Timestamp,
        until: End,
    },
}

impl Entry {
    pub(crate) const fn new(index: LogIndex, recorded: Timestamp, origin: Origin, fact: Fact) -> Self {
        Entry { index, recorded, origin, fact, assumed_plan: None }
    }
}

impl Fact {
    pub(crate) fn period(reference: String, starts: Timestamp, until: End) -> Self {
        Fact::Period { reference, starts, until, terms: PeriodTerms::default() }
    }

    pub(crate) fn sets_cancellation(&self) -> bool {
        matches!(self, Fact::Cancellation { .. } | Fact::CancellationAtPeriodEnd)
    }

    pub(crate) fn replaces_payments(&self) -> bool {
        matches!(self, Fact::EndSet { .. } | Fact::Repaid { .. })
    }

    /// Whether it can add time after a period.
    pub(crate) fn may_give_credit(&self) -> bool {
        self.is_about_pause()
            || matches!(self, Fact::Credit { .. } | Fact::Balance { credit_millis: 1.., .. })
    }

    fn is_about_pause(&self) -> bool {
        matches!(self, Fact::Hold { id, .. } | Fact::Lift { id } | Fact::HoldShortened { id, .. } if id.name == HoldName::Pause)
    }

    pub(crate) fn payment_reference(&self) -> Option<&str> {
        match self {
            Fact::Period { reference, .. } | Fact::Credit { reference, .. } => Some(reference),
            _ => None,
        }
    }

    /// The reference of a payment or a hold, which its author has chosen.
    pub(crate) fn reference_mut(&mut self) -> Option<&mut String> {
        match self {
            Fact::Period { reference, .. } | Fact::Credit { reference, .. } | Fact::Refund { reference } => {
                Some(reference)
            }
            Fact::Hold { id, .. } | Fact::Lift { id } | Fact::HoldShortened { id, .. } => {
                id.reference.as_mut()
            }
            Fact::Kept { payment, .. } => payment.as_mut(),
            Fact::EndSet { .. }
            | Fact::Interruption { .. }
            | Fact::Renewal { .. }
            | Fact::RenewalShortened { .. }
            | Fact::Repaid { .. }
            | Fact::Balance { .. }
            | Fact::SavedTime { .. }
            | Fact::Cancellation { .. }
            | Fact::CancellationAtPeriodEnd => None,
        }
    }

    pub(crate) fn refund_reference(&self) -> Option<&str> {
        if let Fact::Refund { reference } = self { Some(reference) } else { None }
    }
}

impl Ledger {
    /// Another ledger that is read by the same rules.
    pub(crate) fn with_entries(&self, entries: impl IntoIterator<Item = Entry>) -> Self {
        Ledger { entries: entries.into_iter().collect(), level: self.level }
    }

    pub(crate) fn facts(&self) -> impl DoubleEndedIterator<Item = &Fact> {
        self.entries.iter().map(|entry| &entry.fact)
    }

    pub(crate) fn payment(&self, reference: &str) -> Option<&Fact> {
        self.facts().find(|fact| fact.payment_reference() == Some(reference))
    }

    pub(crate) fn has_pauses(&self) -> bool {
        self.facts().any(|fact| fact.is_about_pause() || matches!(fact, Fact::SavedTime { .. }))
    }

    pub(crate) fn is_refunded(&self, reference: &str) -> bool {
        self.facts().any(|fact| fact.refund_reference() == Some(reference))
    }

    pub(crate) fn cancellation(&self) -> Option<&Entry> {
        let last = self.entries.iter().rfind(|entry| entry.fact.sets_cancellation());
        last.filter(|entry| entry.fact != Fact::Cancellation { ends: None })
    }

    /// The date of a cancellation that does not follow the paid time.
    pub(crate) fn cancellation_date(&self) -> Option<Timestamp> {
        if let Fact::Cancellation { ends } = self.cancellation()?.fact { ends } else { None }
    }

    /// Like [`Ledger::cancellation_date`], if that stops credit.
    pub(crate) fn credit_stops_at(&self) -> Option<Timestamp> {
        self.cancellation_date().filter(|_| !self.lacks_timeline())
    }

    pub(crate) fn cancels_at_period_end(&self) -> bool {
        self.cancellation().is_some_and(|entry| entry.fact == Fact::CancellationAtPeriodEnd)
    }

    /// The log index of the latest stated fact.
    pub(crate) fn last_stated(&self) -> Option<LogIndex> {
        self.entries.iter().rfind(|entry| entry.origin == Origin::Stated).map(|entry| entry.index)
    }

    pub(crate) fn has_stated(&self, index: LogIndex) -> bool {
        self.entries.iter().any(|entry| entry.origin == Origin::Stated && entry.index == index)
    }

    /// Payments before this position add no time.
    pub(crate) fn first_effective(&self) -> usize {
        self.entries.iter().rposition(|entry| entry.fact.replaces_payments()).unwrap_or(0)
    }

    /// Encodes the entries compactly, because ledgers are most of a license's memory.
    pub(crate) fn pack(mut self) -> Box<[u8]> {
        self.recode(|value, previous| value.wrapping_sub(std::mem::replace(previous, value)));
        let terms = Vec::from_iter(self.periods().map(|period| period.terms));
        let assumed = Vec::from_iter(self.entries.iter().map(|entry| &entry.assumed_plan));
        let packed = match terms.iter().all(|terms| **terms == PeriodTerms::default()) {
            _ if assumed.iter().any(|plan| plan.is_some()) => {
                postcard::to_vec(&(&self.entries, terms, assumed))
            }
            true => postcard::to_vec(&self.entries),
            false => postcard::to_vec(&(&self.entries, terms)),
        };
        packed.unwrap_or_default().as_slice().into()
    }

    pub(crate) fn unpack(bytes: &[u8], level: LedgerLevel) -> Option<Self> {
        let (entries, rest) = postcard::take_from_bytes(bytes).ok()?;
        let mut ledger = Ledger { entries, level };
        if !rest.is_empty() {
            let (stored, rest) = postcard::take_from_bytes::<Vec<PeriodTerms>>(rest).ok()?;
            let assumed: Vec<_> =
                if rest.is_empty() { Vec::new() } else { postcard::from_bytes(rest).ok()? };
            let (mut stored, mut assumed) = (stored.into_iter(), assumed.into_iter());
            for entry in &mut ledger.entries {
                entry.assumed_plan = assumed.next().flatten();
                if let Fact::Period { terms, .. } = &mut entry.fact {
                    *terms = stored.next()?;
                }
            }
        }
        ledger.recode(|delta, previous| {
            *previous = previous.wrapping_add(delta);
            *previous
        });
        Some(ledger)
    }

    /// Applies or reverses a delta encoding of the three series that usually ascend.
    fn recode(&mut self, code: impl Fn(u64, &mut u64) -> u64) {
        let code_time = |time: &mut Timestamp, previous: &mut u64| {
            *time = Timestamp::from_millis(code(time.as_millis(), previous));
        };
        let [mut index, mut recorded, mut boundary] = [0; 3];
        for entry in &mut self.entries {
            entry.index = code(entry.index, &mut index);
            code_time(&mut entry.recorded, &mut recorded);
            if let Fact::Period { starts, until: End::At(until), .. } = &mut entry.fact {
                code_time(starts, &mut boundary);
                code_time(until, &mut boundary);
            }
        }
    }
}
