//! Compares what automation did to devices with what it would have done.

use super::back_test::LISTED_MAX;
use crate::apply::detect::notes::Note;
use crate::rules::policy::takes;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, LogIndex, SourceId};
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, OperationKind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The steps that automation took: the first of each kind for each device.
#[derive(Default)]
pub(crate) struct Steps {
    taken: BTreeMap<(OperationKind, DeviceId), Hit>,
    /// The kind of flag that triggered each step. Rules of one kind share their escalation.
    causes: BTreeMap<(OperationKind, DeviceId), FlagKind>,
    asked: BTreeSet<(OperationKind, FlagSubject)>,
    reported: BTreeSet<(FlagKind, FlagSubject)>,
    banned: BTreeSet<SourceId>,
    /// Devices whose terminals answered a challenge, or failed to.
    answered: BTreeSet<DeviceId>,
    stopped: u32,
}

/// Automated actions, as they happened and as they would have happened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Reactions {
    /// Devices, by step.
    pub steps: BTreeMap<OperationKind, Comparison>,
    /// Devices with a license that were restricted.
    pub paying: Comparison,
    /// Flags for which operators were notified, without any other step.
    pub reported: Comparison,
    /// Sources that were banned.
    pub banned: Comparison,
    /// Steps for which approval was requested.
    pub asked: Comparison,
    /// How often the circuit breaker stopped automation.
    pub stopped: Comparison,
    /// The peak number of steps that the circuit breaker would have held back at once.
    pub held_most: u32,
    /// Devices that would have been challenged if their software supported challenges.
    pub unable: u32,
    /// The number of steps that only the tested rules take. The first of them are listed.
    pub more_count: u32,
    pub more: Vec<Hit>,
    /// The number of steps that were taken, but that the tested rules do not take.
    pub fewer_count: u32,
    pub fewer: Vec<Hit>,
    /// Notes on what the back-test cannot determine.
    pub not_known: Vec<String>,
}

/// An actual count, and the count under the tested rules. For identifiable items, also how many were added and removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Compared))]
pub struct Comparison {
    pub was: u32,
    pub would: u32,
    pub more: u32,
    pub fewer: u32,
}

/// One device and what was done to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Hit {
    pub device: DeviceId,
    pub step: OperationKind,
    /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
    pub rule_name: String,
    pub index: LogIndex,
    pub at: Timestamp,
    /// The device has a license, so its customer notices a restriction.
    pub licensed: bool,
}

impl Steps {
    pub(crate) fn take(&mut self, index: LogIndex, at: Timestamp, noted: &Note) {
        match noted {
            Note::Ordered(ordered) => {
                let (Some(because), Some(rule_name)) = (ordered.because, ordered.rule_name.clone()) else {
                    return;
                };
                let (device, step) = (ordered.device.device, ordered.kind);
                let licensed = ordered.device.licensed && !ordered.spares_one;
                let hit = Hit { device, step, rule_name, index, at, licensed };
                self.causes.entry((step, device)).or_insert(because);
                self.taken.entry((step, device)).or_insert(hit);
            }
            Note::Asked { subject, kind } => {
                self.asked.insert((*kind, subject.clone()));
            }
            Note::Reported { kind, subject } => {
                self.reported.insert((*kind, subject.clone()));
            }
            Note::Banned { source } => {
                self.banned.insert(source.clone());
            }
            Note::ChallengeSettled { device, .. } => {
                self.answered.insert(*device);
            }
            Note::Stopped => self.stopped += 1,
            _ => {}
        }
    }

    fn devices(&self, is_meant: impl Fn(&Hit) -> bool) -> BTreeSet<DeviceId> {
        self.taken.values().filter(|hit| is_meant(hit)).map(|hit| hit.device).collect()
    }

    /// Steps that `other` did not take, oldest first.
    fn not_in(&self, other: &Steps) -> Vec<&Hit> {
        let is_new = |(key, _): &(&(OperationKind, DeviceId), &Hit)| !other.taken.contains_key(*key);
        let mut hits: Vec<_> = self.taken.iter().filter(is_new).map(|(_, hit)| hit).collect();
        hits.sort_by_key(|hit| (hit.index, hit.at, hit.device));
        hits
    }

    /// The number of devices restricted after a challenge that they never actually received.
    fn unanswered(&self, was: &Steps) -> usize {
        let challenged = |hit: &Hit| {
            let challenge = self.taken.get(&(OperationKind::Challenge, hit.device));
            let cause = |step| self.causes.get(&(step, hit.device));
            challenge.is_some_and(|challenge| {
                challenge.at <= hit.at && cause(OperationKind::Challenge) == cause(hit.step)
            })
        };
        self.devices(|hit| takes(hit.step) && challenged(hit) && !was.answered.contains(&hit.device)).len()
    }
}

impl Comparison {
    pub(crate) fn of<T: Ord>(was: &BTreeSet<T>, would: &BTreeSet<T>) -> Comparison {
        Comparison {
            was: count(was.len()),
            would: count(would.len()),
            more: count(would.difference(was).count()),
            fewer: count(was.difference(would).count()),
        }
    }

    /// Compares counts of items that have no identity.
    fn numbers(was: u32, would: u32) -> Comparison {
        Comparison { was, would, more: would.saturating_sub(was), fewer: was.saturating_sub(would) }
    }
}

impl Reactions {
    pub(crate) fn between(was: &Steps, would: &Steps, (held_most, unable): (usize, usize)) -> Reactions {
        let kinds = OperationKind::ALL.iter().copied();
        let steps = kinds.filter_map(|kind| {
            let of = |steps: &Steps| steps.devices(|hit| hit.step == kind);
            let compared = Comparison::of(&of(was), &of(would));
            (compared != Comparison::default()).then_some((kind, compared))
        });
        let paying = |steps: &Steps| steps.devices(|hit| hit.licensed && takes(hit.step));
        let (more, fewer) = (would.not_in(was), was.not_in(would));
        let listed = |hits: &[&Hit]| hits.iter().take(LISTED_MAX).map(|hit| (*hit).clone()).collect();
        Reactions {
            steps: steps.collect(),
            paying: Comparison::of(&paying(was), &paying(would)),
            reported: Comparison::of(&was.reported, &would.reported),
            banned: Comparison::of(&was.banned, &would.banned),
            asked: Comparison::of(&was.asked, &would.asked),
            stopped: Comparison::numbers(was.stopped, would.stopped),
            held_most: count(held_most),
            unable: count(unable),
            more_count: count(more.len()),
            more: listed(&more),
            fewer_count: count(fewer.len()),
            fewer: listed(&fewer),
            not_known: not_known(was, would),
        }
    }

    /// Whether automation did nothing on either side.
    #[must_use]
    pub fn is_nothing(&self) -> bool {
        *self == Reactions::default()
    }
}

fn not_known(was: &Steps, would: &Steps) -> Vec<String> {
    let mut said = Vec::new();
    if !would.not_in(was).is_empty() || !was.not_in(would).is_empty() {
        said.push(
            "how terminals would have behaved after other steps: the log records only what they actually did"
                .to_owned(),
        );
    }
    let unanswered = would.unanswered(was);
    if unanswered > 0 {
        said.push(format!(
            "how terminals would have answered a challenge: the back-test counts {unanswered} as failed, which restricts them"
        ));
    }
    let never_asked = would.asked.difference(&was.asked).count();
    if never_asked > 0 {
        said.push(format!(
            "whether operators would have approved {never_asked} steps for which approval was never requested: the back-test takes none of them"
        ));
    }
    said
}

fn count(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}
