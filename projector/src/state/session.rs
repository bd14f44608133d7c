//! The epochs that are kept for a device: the confirmed one, its pending successors, the last two superseded ones, and
//! the last ones of up to three other branches.
//!
//! ```text
//!            grant                 first heartbeat or resume under it
//!   (none) ────────▶ pending (≤4) ───────────────────────────────────▶ current ────▶ superseded (2 kept)
//!                       └── dropped when another successor of its parent is confirmed, or when a fifth is granted
//!                           and this one has the oldest ticket
//! ```
//!
//! Once policies are adopted, a dropped successor that was granted to a different agent start is kept for a while as if
//! it were superseded. Its holder may be a copy that resumed at the same time, and its next resume is then a fork.
//!
//! Invariants: numbers are unique and below the row's `next_epoch`; the row's `epoch` is `current`'s number. An evicted
//! successor is never granted again: the highest evicted ticket is kept for each parent.

use super::keys::SessionPins;
use super::level::Since;
use super::rare_list::RareList;
use super::secret::InlineSecret;
use super::window::Window;
use events::ids::{BootId, Epoch, Generation, LogIndex};
use events::limits::PENDING_SUCCESSORS_MAX;
use events::time::Timestamp;
use events::vocabulary::shared::Suite;
use serde::{Deserialize, Serialize};

/// The number of superseded epochs kept per branch, for detecting forks.
pub(crate) const SUPERSEDED_KEPT: usize = 2;
/// The number of other branches whose last epoch is also kept. It exceeds the number of re-keys granted within a short
/// time.
pub(crate) const OTHER_BRANCHES_KEPT: usize = 3;
/// Forks that are kept: the earliest ones, which later ones must not displace.
pub(crate) const FORKS_KEPT: usize = 4;
/// How long a fork still counts as the first of two after the suspicion ended, in milliseconds. This equals ten license
/// leases, so a copy that re-keys less often is useless most of the time.
const FIRST_OF_TWO_MILLIS: u64 = 30 * 24 * 60 * 60 * 1_000;
/// The minimum time that an unconfirmed epoch is kept, in milliseconds. A terminal that was granted an epoch uses it
/// within one heartbeat interval.
const UNCONFIRMED_KEPT_MILLIS: u64 = 60 * 60 * 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session {
    pub current: Option<Link>,
    pub pending: RareList<Link>,
    /// Oldest first.
    pub superseded: RareList<SupersededEpoch>,
    pub forks: RareList<Fork>,
    /// At most one for each parent that is kept.
    pub evicted: RareList<EvictedSuccessor>,
}

/// Records that a successor was evicted by ones with newer tickets. Its nonce is forgotten, so its ticket must not be
/// accepted again. Otherwise an attacker could evict the legitimate epoch by replaying captured resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EvictedSuccessor {
    pub parent: Epoch,
    /// The highest ticket among the evicted ones.
    pub ticket: LogIndex,
}

/// One epoch as it was granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Link {
    pub epoch: Epoch,
    /// The epoch that it succeeds; 0 for the first activation.
    pub parent: Epoch,
    /// Epochs that follow each other without a fork or a re-key share their branch.
    pub branch: Epoch,
    /// The log index that granted the re-key that started this branch, if that re-key had no external reason; otherwise
    /// 0.
    pub root: LogIndex,
    /// The log index of the request's ticket.
    pub ticket: LogIndex,
    pub origin: Origin,
    pub server_nonce: [u8; 32],
    pub resumption: InlineSecret,
    pub suite: Suite,
    pub generation: Generation,
    pub granted: LogIndex,
    pub granted_at: Timestamp,
    pub boot: BootId,
    pub boot_count: u32,
    pub firmware: u32,
    /// Index of the NATS user of the request.
    pub source: u32,
    /// Number of the license's lease that came with it; 0 for none.
    pub lease: u32,
    /// The agent's abilities: bits of `abilities`.
    pub abilities: u8,
    #[serde(with = "Since::<13>")]
    pub pins: SessionPins,
}

/// The request for an epoch, by which a repetition is recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// Digest of the activation's transcript.
    Activation([u8; 32]),
    /// The client's nonce.
    Resume([u8; 16]),
}

/// An epoch that a confirmed successor replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SupersededEpoch {
    pub link: Link,
    pub window: Window,
    /// The log index at which its successor was confirmed, or at which it was resumed last. Earlier requests are
    /// late.
    pub at: LogIndex,
    pub generation: Generation,
    /// False if it was still pending when another successor of its parent was confirmed.
    pub confirmed: bool,
}

impl SupersededEpoch {
    /// The last epoch that its holder shares with the surviving branch.
    pub(crate) fn left_at(&self) -> Epoch {
        if self.confirmed { self.link.epoch } else { self.link.parent }
    }
}

/// A fork: a resume from a superseded epoch with a ticket that was issued after its successor was confirmed. Two
/// terminals may hold one secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fork {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub generation: Generation,
    /// The last epoch that both branches share: the superseded one that was resumed, or its parent.
    pub from: Epoch,
    /// The branch that was current then.
    pub other: Epoch,
    /// The root of that branch; see [`Link::root`].
    pub root: LogIndex,
    /// The suspicion has since ended. Use of the other branch no longer proves anything, but a second fork does.
    pub healed: bool,
}

impl Fork {
    fn is_first_of_two(&self, now: Timestamp) -> bool {
        self.root != 0 && now.millis_since(self.stamp) < FIRST_OF_TWO_MILLIS
    }
}

/// The state of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EpochState<'a> {
    Current(&'a Link),
    Pending(&'a Link),
    Superseded(&'a SupersededEpoch),
}

impl<'a> EpochState<'a> {
    pub(crate) fn link(self) -> &'a Link {
        match self {
            EpochState::Current(link) | EpochState::Pending(link) => link,
            EpochState::Superseded(superseded) => &superseded.link,
        }
    }
}

impl Session {
    /// All kept epochs, the current one first.
    pub(crate) fn all(&self) -> impl Iterator<Item = EpochState<'_>> {
        let current = self.current.iter().map(EpochState::Current);
        let pending = self.pending.iter().map(EpochState::Pending);
        current.chain(pending).chain(self.superseded.iter().rev().map(EpochState::Superseded))
    }

    /// The confirmed epoch; 0 if there was none yet.
    pub(crate) fn current_epoch(&self) -> Epoch {
        self.current.as_ref().map_or(Epoch::NONE, |link| link.epoch)
    }

    pub(crate) fn find(&self, epoch: Epoch) -> Option<EpochState<'_>> {
        self.all().find(|standing| standing.link().epoch == epoch)
    }

    /// Whether the terminal that got this epoch still holds the session. Otherwise a copy may have taken it over.
    pub(crate) fn is_held_by(&self, epoch: Epoch) -> bool {
        match self.find(epoch) {
            Some(EpochState::Current(_)) => true,
            Some(EpochState::Pending(link)) => {
                !matches!(self.find(link.parent), Some(EpochState::Superseded(_)))
            }
            Some(EpochState::Superseded(old)) => {
                self.current.as_ref().is_some_and(|link| link.boot == old.link.boot)
            }
            None => false,
        }
    }

    /// The earlier grant for the same resume.
    pub(crate) fn resumed_before(&self, from: Epoch, nonce: &[u8; 16]) -> Option<&Link> {
        let same = |link: &&Link| link.parent == from && link.origin == Origin::Resume(*nonce);
        self.all().map(EpochState::link).find(same)
    }

    /// The earlier grant for the same activation.
    pub(crate) fn activated_before(&self, transcript: &[u8; 32]) -> Option<&Link> {
        self.all().map(EpochState::link).find(|link| link.origin == Origin::Activation(*transcript))
    }

    /// Whether a successor of `parent` with this ticket would be kept. False if it may have been evicted before, or if
    /// it would evict a successor with a newer ticket.
    pub(crate) fn has_place(&self, parent: Epoch, ticket: LogIndex) -> bool {
        let outdated =
            self.evicted.iter().any(|evicted| evicted.parent == parent && ticket <= evicted.ticket);
        let full = self.pending.len() == PENDING_SUCCESSORS_MAX;
        !outdated && (!full || self.pending.iter().any(|link| link.ticket <= ticket))
    }

    /// Adds a successor; the fifth one evicts the one with the oldest ticket, so that lost answers never lock out a
    /// device.
    pub(crate) fn grant(&mut self, link: Link) {
        if self.pending.len() == PENDING_SUCCESSORS_MAX {
            let pending = self.pending.iter().enumerate();
            let oldest = pending.min_by_key(|(_, link)| (link.ticket, link.epoch)).map_or(0, |(at, _)| at);
            let gone = self.pending.remove(oldest);
            // The parent may be missing if another terminal shared this session later. Then nobody resumes from it.
            let is_kept = gone.parent == Epoch::NONE || self.find(gone.parent).is_some();
            match self.evicted.iter_mut().find(|evicted| evicted.parent == gone.parent) {
                Some(evicted) => evicted.ticket = evicted.ticket.max(gone.ticket),
                None if is_kept => {
                    self.evicted.push(EvictedSuccessor { parent: gone.parent, ticket: gone.ticket })
                }
                None => {}
            }
        }
        self.pending.push(link);
    }

    /// Pending epochs that were granted to other agent boots. A legitimate terminal no longer uses them.
    pub(crate) fn other_starts(&self, epoch: Epoch) -> Vec<Link> {
        let Some(own) = self.pending.iter().find(|link| link.epoch == epoch) else { return Vec::new() };
        let is_other = |link: &&Link| link.parent == own.parent && link.boot != own.boot;
        self.pending.iter().filter(is_other).cloned().collect()
    }

    /// Makes a pending epoch the current one; `window` is the old one's. Drops the other successors of its parent,
    /// and those whose parent is not kept any more. False if there is no such pending epoch. Epochs that lasted less
    /// than `short_millis` do not evict the one before them.
    pub(crate) fn confirm(
        &mut self,
        epoch: Epoch,
        window: Window,
        at: LogIndex,
        generation: Generation,
        short_millis: u64,
    ) -> bool {
        let Some(position) = self.pending.iter().position(|link| link.epoch == epoch) else { return false };
        let confirmed = self.pending.remove(position);
        let parent = confirmed.parent;
        if let Some(link) = self.current.replace(confirmed) {
            let superseded = SupersededEpoch { link, window, at, generation, confirmed: true };
            match self.superseded_to_drop(&superseded.link, short_millis) {
                Some(gone) => {
                    // Done in place, since this happens at every boot of every device.
                    self.superseded[gone..].rotate_left(1);
                    let last = self.superseded.len() - 1;
                    self.superseded[last] = superseded;
                }
                None => self.superseded.push(superseded),
            }
        }
        if self.pending.is_empty() && self.evicted.is_empty() {
            return true;
        }
        let kept: Vec<Epoch> = self.all().map(|standing| standing.link().epoch).collect();
        self.pending.retain(|link| link.parent != parent && kept.contains(&link.parent));
        self.evicted.retain(|evicted| kept.contains(&evicted.parent));
        true
    }

    /// Keeps successors that were just dropped, each as its own branch, as far as there is room.
    pub(crate) fn keep_unconfirmed(&mut self, links: Vec<Link>, at: LogIndex, generation: Generation) {
        let room = (SUPERSEDED_KEPT + OTHER_BRANCHES_KEPT).saturating_sub(self.superseded.len());
        for link in links.into_iter().take(room) {
            let link = Link { branch: link.epoch, ..link };
            let window = Window::default();
            self.superseded.push(SupersededEpoch { link, window, at, generation, confirmed: false });
        }
    }

    /// Drops epochs that were never confirmed and that nobody resumed from in time.
    pub(crate) fn forget_unconfirmed(&mut self, now: Timestamp) {
        let pending = &self.pending;
        let is_used = |epoch: Epoch| pending.iter().any(|link| link.parent == epoch);
        let is_over = |old: &SupersededEpoch| {
            !old.confirmed
                && now.millis_since(old.link.granted_at) > UNCONFIRMED_KEPT_MILLIS
                && !is_used(old.link.epoch)
        };
        let gone: Vec<Epoch> =
            self.superseded.iter().filter(|old| is_over(old)).map(|old| old.link.epoch).collect();
        self.forget_superseded(&gone);
    }

    /// Drops the oldest epoch that was never confirmed and never resumed, to make room for an epoch in use.
    pub(crate) fn drop_unused(&mut self) {
        let is_used = |epoch: Epoch| self.pending.iter().any(|link| link.parent == epoch);
        let unused = self.superseded.iter().find(|old| !old.confirmed && !is_used(old.link.epoch));
        if let Some(gone) = unused.map(|old| old.link.epoch) {
            self.forget_superseded(&[gone]);
        }
    }

    /// Drops the oldest superseded epoch that nobody has resumed from.
    pub(crate) fn drop_oldest(&mut self) {
        let is_used = |epoch: &Epoch| self.pending.iter().any(|link| link.parent == *epoch);
        let oldest = self.superseded.iter().map(|old| old.link.epoch).find(|epoch| !is_used(epoch));
        self.forget_superseded(oldest.as_slice());
    }

    /// Drops the superseded epochs below `limit`, and the successors that were requested from them.
    pub(crate) fn forget_below(&mut self, limit: Epoch) {
        let epochs = self.superseded.iter().map(|old| old.link.epoch);
        let gone = Vec::from_iter(epochs.filter(|epoch| *epoch < limit));
        self.pending.retain(|link| !gone.contains(&link.parent));
        self.forget_superseded(&gone);
    }

    fn forget_superseded(&mut self, gone: &[Epoch]) {
        if !gone.is_empty() {
            self.superseded.retain(|old| !gone.contains(&old.link.epoch));
            self.evicted.retain(|evicted| !gone.contains(&evicted.parent));
        }
    }

    /// Chooses the superseded epoch to drop for `leaving`: the oldest of the current branch. The last epochs of other
    /// branches are kept. Otherwise an attacker with a device's seed could evict the legitimate epoch with a re-key and
    /// two resumes, and no fork would ever be detected.
    ///
    /// The epoch before a series of short ones is kept too. Otherwise a copy in a crash loop would evict it between two
    /// of the owner's heartbeats.
    fn superseded_to_drop(&self, leaving: &Link, short_millis: u64) -> Option<usize> {
        let current = self.current.as_ref().map_or(Epoch::NONE, |link| link.branch);
        let is_own = |link: &Link| link.branch == current;
        let links = self.superseded.iter().map(|old| &old.link).chain([leaving]);
        let mut own = links.enumerate().filter(|(_, link)| is_own(link));
        if self.superseded.len() < SUPERSEDED_KEPT {
            return None;
        }
        if let (Some((oldest, _)), Some((at, second)), Some((_, third))) =
            (own.next(), own.next(), own.next())
        {
            if third.granted_at.millis_since(second.granted_at) >= short_millis {
                return Some(oldest);
            }
            let is_full = self.superseded.len() == SUPERSEDED_KEPT + OTHER_BRANCHES_KEPT;
            return (is_full || own.next().is_some()).then_some(at);
        }
        if self.superseded.len() < SUPERSEDED_KEPT + OTHER_BRANCHES_KEPT {
            return None;
        }
        let later = |at: usize| self.superseded[at + 1..].iter().map(|old| &old.link).chain([leaving]);
        let is_followed = |at: &usize| later(*at).any(|link| link.branch == self.superseded[*at].link.branch);
        let others = || (0..self.superseded.len()).filter(|at| !is_own(&self.superseded[*at].link));
        // An unconfirmed epoch is kept only while no other epoch needs the room.
        let unconfirmed = others().rfind(|at| !self.superseded[*at].confirmed);
        unconfirmed.or_else(|| others().find(is_followed)).or_else(|| others().next())
    }

    /// Records a fork by a resume from `resumed`, unless an equal one is stored or the list is full.
    pub(crate) fn remember_fork(&mut self, resumed: Epoch, fork: Fork) {
        if let Some(old) = self.superseded.iter_mut().find(|old| old.link.epoch == resumed) {
            old.at = fork.index;
        }
        self.forks.retain(|kept| kept.generation == fork.generation);
        let says_it = |kept: &Fork| !kept.healed && kept.other == fork.other && kept.from <= fork.from;
        let known = self.forks.iter().any(says_it);
        if !known && self.forks.len() < FORKS_KEPT {
            self.forks.push(fork);
        }
    }

    /// Ends the suspicion. The first fork that reclaimed the session from a re-key without an external reason is kept
    /// for a while. Otherwise a copy that re-keys rarely enough would look like an accident each time.
    pub(crate) fn heal(&mut self, now: Timestamp) {
        let first = self.forks.iter().find(|fork| fork.is_first_of_two(now)).copied();
        self.forks = first.map(|fork| Fork { healed: true, ..fork }).into_iter().collect::<Vec<_>>().into();
    }

    /// Finds an earlier fork that, together with this one, proves a clone: twice, a re-key without an external reason
    /// took over the session, and twice the other side reclaimed it with a resume. A lost flash write can explain the
    /// first occurrence. The second re-key came from a terminal that does not know the first fork's grant.
    pub(crate) fn alternates(&self, from: &Link, second: &Fork) -> Option<Fork> {
        let first = |fork: &&Fork| {
            fork.generation == second.generation
                && fork.is_first_of_two(second.stamp)
                && from.granted >= fork.index
                && second.root > fork.index
        };
        self.forks.iter().find(first).copied()
    }

    /// The fork that a message under `link` proves to be a clone. The message shows knowledge of the log up to
    /// `fresh`, so the other branch was used after the fork.
    pub(crate) fn clone_proof(&self, link: &Link, fresh: LogIndex, generation: Generation) -> Option<Fork> {
        let proves = |fork: &&Fork| {
            !fork.healed
                && fork.generation == generation
                && link.branch == fork.other
                && link.epoch > fork.from
                && fresh > fork.index
        };
        self.forks.iter().find(proves).copied()
    }
}
