//! Counts how often each action was taken, skipped or refused, so that a run shows what it has not tested.

use super::action::Action;
use super::manual::{Citation, LOST_TO_COPY};
use super::outcome::{Outcome, Stop};
use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Default)]
pub struct Tally {
    actions: BTreeMap<&'static str, Counts>,
}

#[derive(Clone, Default)]
struct Counts {
    taken: u32,
    skipped: BTreeMap<Citation, u32>,
    refused: BTreeMap<Citation, u32>,
}

impl Tally {
    pub fn count(&mut self, action: Action, outcome: &Outcome) {
        let counts = self.actions.entry(action.into()).or_default();
        *match outcome {
            Err(Stop::Skipped(citation)) => counts.skipped.entry(*citation).or_default(),
            Err(Stop::Known) => counts.skipped.entry(LOST_TO_COPY).or_default(),
            Err(Stop::Refused(citation)) => counts.refused.entry(*citation).or_default(),
            _ => &mut counts.taken,
        } += 1;
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (action, counts) in &self.actions {
            writeln!(f, "{action}: {} taken", counts.taken)?;
            for (verb, reasons) in [("skipped", &counts.skipped), ("refused", &counts.refused)] {
                for (Citation { why, page }, count) in reasons {
                    writeln!(f, "{count:8} {verb}: {why} (docs/{page})")?;
                }
            }
        }
        Ok(())
    }
}
