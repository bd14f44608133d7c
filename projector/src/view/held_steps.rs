//! Says what the events of a change that waits will do, also those that take nothing away.

use crate::apply::projector::Projector;
use crate::state::license::license_id;
use events::time::Timestamp;
use events::vocabulary::Event;
use std::collections::BTreeMap;

/// Further lines are only counted.
const STEPS_MAX: usize = 50;

impl Projector {
    /// One line for each kind of step, with the number of times that it is taken.
    pub(super) fn steps_of(&self, events: &[Event]) -> Vec<String> {
        let mut counts = BTreeMap::<String, usize>::new();
        for step in events.iter().flat_map(|event| self.describe(event)) {
            *counts.entry(step).or_default() += 1;
        }
        let more = counts.len().checked_sub(STEPS_MAX).filter(|more| *more > 0);
        let lines = counts.into_iter().take(STEPS_MAX).map(|(step, count)| format!("{count} × {step}"));
        lines.chain(more.map(|more| format!("and {more} other kinds of steps"))).collect()
    }

    fn describe(&self, event: &Event) -> Vec<String> {
        // Without the time of day, so that the items of one list fall together.
        let day = |time: Timestamp| time.to_string().split('T').next().unwrap_or_default().to_owned();
        let until = |end| {
            if end == Timestamp::ZERO { "without end".to_owned() } else { format!("until {}", day(end)) }
        };
        let of_order = |code| match self.reference(&license_id(code)) {
            Some(reference) => format!("of the order {reference}"),
            None => "without a reference".to_owned(),
        };
        vec![match event {
            Event::SaleVoided(sale) => {
                return sale
                    .codes
                    .iter()
                    .map(|code| format!("void a code or end its license, {}", of_order(code)))
                    .collect();
            }
            Event::CodeVoided(event) => format!("void a code {}", of_order(&event.code)),
            Event::LicenseSuspended(_) => "suspend a license".to_owned(),
            Event::LicenseResumed(_) => "resume a license".to_owned(),
            Event::LicenseRenewed(event) => format!("renew a license {}", until(event.expires)),
            Event::LicenseTransferred(event) => {
                format!("transfer a license from {} to {}", event.from, event.to)
            }
            Event::LicenseCancelled(event) if event.ends <= self.state.stamp => {
                "cancel a license now".to_owned()
            }
            Event::LicenseCancelled(event) => format!("cancel a license as of {}", day(event.ends)),
            Event::OperationOrdered(order) => format!("order {} {}", order.kind, until(order.expires)),
            Event::SourceBanned(ban) => format!("ban {} {}", ban.source, until(ban.until)),
            // These only accompany others.
            Event::LicenseTokenRecalled(_) | Event::WriteConditioned(_) => return Vec::new(),
            other => other.name().to_owned(),
        }]
    }
}
