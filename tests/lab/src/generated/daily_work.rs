//! What a cluster with a maximum age logs each day: commands, payments, a segment boundary and a horizon.
//!
//! The horizons bound the state, but have no snapshot. They lag by two days, so a node that starts on the log computes a
//! real one, and deletes all expired files.

use super::LogPlan;
use super::factory::{code, device};
use super::writer::LogWriter;
use anyhow::Result;
use events::ids::{Generation, LicenseId, LogIndex};
use events::log::horizon::Horizon;
use events::log::merkle::{Frontier, TreeHash};
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::{Actor, HoldAuthority, LedgerChange};
use events::vocabulary::operation::Cause;
use events::vocabulary::retention::RetentionChange;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{
    Event, HorizonAdvanced, LedgerChanged, LevelRaised, OperationOrdered, RetentionChanged, SegmentBoundary,
    WriteAttributed,
};
use std::collections::VecDeque;

/// How often each device gets a payment, and a command.
const PAYMENT_DAYS: usize = 30;
const COMMAND_DAYS: usize = 100;

#[derive(Default)]
pub(super) struct DailyWork {
    day: usize,
    boundaries: VecDeque<(LogIndex, Timestamp)>,
    expired: Frontier,
}

impl DailyWork {
    pub(super) fn write_if_due(&mut self, writer: &mut LogWriter, plan: &LogPlan) -> Result<()> {
        let now = writer.now();
        let is_due = self.boundaries.back().is_none_or(|(_, last)| now.millis_since(*last) >= DAY_MILLIS);
        let Some(age) = plan.max_age_days.filter(|_| is_due).map(|days| u64::from(days) * DAY_MILLIS) else {
            return Ok(());
        };
        let (by, reason) = (|| "shop".to_owned(), || "routine".to_owned());
        if self.day == 0 {
            let change = RetentionChange::MaxAge { millis: Some(age), delay_millis: 0 };
            writer.commit_events([LevelRaised { level: projector::SNAPSHOT_VERSION }.into()])?;
            writer.commit_events([RetentionChanged { change, by: by(), reason: reason() }.into()])?;
        }
        self.boundaries.push_back((writer.next_index(), now));
        writer.commit_events([SegmentBoundary {}.into()])?;
        if let Some((next, stamp)) =
            self.boundaries.pop_front_if(|(_, at)| now.millis_since(*at) > age + 2 * DAY_MILLIS)
        {
            (self.expired.size()..next).for_each(|_| self.expired.push(TreeHash::default()));
            let horizon = Horizon {
                index: next - 1,
                stamp,
                frontier: self.expired.encode(),
                generation: Generation(1),
                ..Horizon::default()
            };
            writer.commit_events([HorizonAdvanced { horizon }.into()])?;
        }
        let units = |period| (0..plan.devices).skip(self.day % period).step_by(period);
        let payments = units(PAYMENT_DAYS).map(|unit| {
            Event::from(LedgerChanged {
                license: LicenseId::from_bytes(*code(plan, unit).as_bytes()),
                change: LedgerChange::AddCredit {
                    reference: format!("in-{:04}-{unit}", self.day),
                    seconds: PAYMENT_DAYS as u64 * 86_400,
                },
                actor: Actor { name: by(), authority: HoldAuthority::None },
                by: by(),
                reason: reason(),
            })
        });
        let commands = units(COMMAND_DAYS).map(|unit| {
            let (cause, expires) =
                (Cause::Operator { name: by(), reason: reason() }, now.plus_millis(DAY_MILLIS));
            OperationOrdered { kind: OperationKind::Notify, device: device(plan, unit), cause, expires }
                .into()
        });
        for event in payments.chain(commands) {
            writer.commit_events([
                WriteAttributed { name: by(), role: "admin".into(), is_person: false }.into(),
                event,
            ])?;
        }
        self.day += 1;
        Ok(())
    }
}
