//! The state's digest: equal on every node that applied the same log.

use super::frozen::FrozenState;
use crate::apply::projector::Projector;
use crate::parallel::DoAll;
use crate::state::State;
use crate::state::cached_digest::EncodeError;
use crate::state::level::VERSION;
use events::limits::DIGEST_INDEX_INTERVAL;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// This many devices are hashed within a few milliseconds.
const DEVICES_AT_ONCE: usize = 16_384;

/// SHA-256 over the state, page by page; prints as hex.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StateDigest(pub [u8; 32]);

impl std::fmt::Display for StateDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

#[cfg(feature = "schema")]
impl utoipa::PartialSchema for StateDigest {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        events::schema::text("^[0-9a-f]{64}$".to_owned())
    }
}

#[cfg(feature = "schema")]
impl utoipa::ToSchema for StateDigest {}

impl std::fmt::Debug for StateDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

impl Projector {
    /// Whether members compare their digests at this entry. They do so every [`DIGEST_INDEX_INTERVAL`] entries, and
    /// less often in larger fleets, because each entry may change another page and changed pages must be hashed again.
    /// The result depends only on the state, so all members choose the same entries.
    #[must_use]
    pub fn digest_is_due(&self) -> bool {
        self.applied().is_multiple_of(interval(self.state.records.len()))
    }

    /// The highest feature level that this version supports. Members report it, and compare digests only with members
    /// that report the same level.
    #[must_use]
    pub fn level(&self) -> u16 {
        VERSION
    }

    /// Pages that did not change since the last call are not hashed again.
    #[must_use]
    pub fn digest(&mut self) -> StateDigest {
        StateDigest::of(&mut self.state)
    }

    /// Like [`Projector::digest`], on all cores that `do_all` has.
    #[must_use]
    pub fn digest_with(&mut self, do_all: DoAll<'_>) -> StateDigest {
        // The digest meets any error again.
        let _ = hash(&self.state, do_all);
        self.digest()
    }
}

impl FrozenState {
    /// The digest that [`Projector::digest`] would have given at that moment. The projector and its later copies reuse
    /// the hashes of unchanged pages.
    #[must_use]
    pub fn into_digest(mut self) -> StateDigest {
        StateDigest::of(&mut self.state)
    }
}

impl StateDigest {
    #[allow(
        clippy::expect_used,
        reason = "postcard fails on maps of unknown length only; the state has none"
    )]
    fn of(state: &mut State) -> StateDigest {
        StateDigest(digest(state).expect("a state has an encoding"))
    }
}

/// The number of entries between two digests, for a fleet of this size.
fn interval(devices: usize) -> u64 {
    let larger = (devices / DEVICES_AT_ONCE).max(1).next_power_of_two();
    DIGEST_INDEX_INTERVAL * larger as u64
}

/// Hashes most of a state in advance, on all cores, so that the next digest, on one core, costs little.
fn hash(state: &State, do_all: DoAll<'_>) -> Result<(), EncodeError> {
    state.rows.hash_all(do_all)?;
    state.records.hash_all(do_all)?;
    state.codes.hash_all(do_all)?;
    state.additions.billing.accounts.hash_all(do_all)?;
    state.licenses.hash_all(do_all)
}

/// The hashing order is that of feature level 10, whose digests users have recorded.
fn digest(state: &mut State) -> Result<[u8; 32], EncodeError> {
    let State { applied, stamp, cluster, generation, quiet_until, heartbeat_millis, heartbeats, .. } = *state;
    let mut all = Sha256::new();
    all.update(postcard::to_vec(&(
        applied,
        stamp,
        cluster,
        generation,
        quiet_until,
        heartbeat_millis,
        heartbeats,
    ))?);
    let pages = [
        state.rows.digest()?,
        state.records.digest()?,
        state.code_batches.digest()?,
        state.codes.digest()?,
        state.licenses.digest()?,
        state.sources.digest()?,
        state.flags.digest()?,
        state.operations.digest()?,
        state.moves.digest()?,
        state.rollouts.digest()?,
        state.keyed_writes.digest()?,
        state.labels.digest()?,
        state.references.digest()?,
        state.charts.digest()?,
        state.cases.digest()?,
    ];
    pages.iter().for_each(|page| all.update(page));
    let State { lots, stations, buckets, timers, batches, breaker, requests, checkpoints, .. } = &*state;
    all.update(postcard::to_vec(&(
        lots,
        stations,
        buckets,
        timers,
        batches,
        breaker,
        requests,
        checkpoints,
    ))?);
    // There are many of these, so they are hashed page by page, separately from the other additions.
    all.update(state.additions.last_changes.digest()?);
    all.update(state.additions.billing.digest()?);
    if state.additions.device_facts.len() > 0 {
        all.update(state.additions.device_facts.digest()?);
    }
    let device_facts = std::mem::take(&mut state.additions.device_facts);
    let billing = std::mem::take(&mut state.additions.billing);
    let last_changes = std::mem::take(&mut state.additions.last_changes);
    let audit = std::mem::take(&mut state.additions.audit);
    let State { members, detection, reactions, groups, bans, moves_seen, round, additions, .. } = &*state;
    let rest = postcard::to_vec(&(members, detection, reactions, groups, bans, moves_seen, round, additions));
    let audited = audit.digest();
    state.additions.billing = billing;
    state.additions.device_facts = device_facts;
    state.additions.audit = audit;
    state.additions.last_changes = last_changes;
    all.update(rest?);
    audited?.into_iter().for_each(|digest| all.update(digest));
    Ok(all.finalize().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_covers_every_field_of_the_state() {
        let text = format!("{:#?}", State::default());
        let is_field =
            |line: &&str| line.strip_prefix("    ").is_some_and(|it| it.starts_with(char::is_lowercase));
        assert_eq!(text.lines().filter(is_field).count(), 38, "a new field belongs into `Additions`");
    }

    #[test]
    fn a_larger_fleet_is_hashed_less_often() {
        let intervals = [0, 1, 32_767, 32_768, 100_000, 1_000_000].map(interval);
        assert_eq!(intervals, [64, 64, 64, 128, 512, 4096]);
        assert!(intervals.iter().all(|interval| interval.is_multiple_of(DIGEST_INDEX_INTERVAL)));
    }
}
