//! Reconnects to a cluster that was restored from a backup and may have lost this terminal's sessions (protocol.md rule
//! 7).
//!
//! ```text
//!  signed notice ─▶ each session on flash is refused once ─▶ a random part of the spread ─▶ re-key
//!                                                     granted ◀──┴──▶ no license: the screen asks for the code
//! ```
//!
//! A notice applies only if its generation is above that of the newest session, and only until a sealed reply arrives.
//! Replaying it therefore causes at most one re-key per real restore. It proves no freshness, so it never changes the time.

use super::backoff::below;
use super::core::{Core, World};
use super::effects::AgentEvent;
use super::license;
use super::settings::CLOCK_SLACK_MILLIS;
use events::ids::Generation;
use events::time::Timestamp;
use events::vocabulary::challenge::extensions::{HAS_HARDWARE_KEY, READS_RESTORE_NOTICES};
use protocol::envelope::GrantBody;
use protocol::envelope::ticket::encode_hello;
use protocol::envelope::{Header, MessageKind, RestoreNotice, Ticket};

/// A verified restore notice, which is pending until the next sealed reply.
#[derive(Clone, Copy)]
pub(super) struct PendingRestore {
    generation: Generation,
    /// When this terminal may re-key, in monotonic milliseconds.
    due: u64,
}

impl Core {
    /// The newest generation that the terminal knows; none if it has no session to lose.
    fn known_generation(&self) -> Option<Generation> {
        let pending = self.restore.map(|restore| restore.generation).unwrap_or_default();
        Some(self.saved.newest_session()?.generation.max(self.saved.restore_obeyed).max(pending))
    }

    pub fn hello(&self) -> Vec<u8> {
        let (device, offered) = (self.saved.device, self.offered());
        let key = if self.settings.has_hardware_key { HAS_HARDWARE_KEY } else { 0 };
        match self.known_generation().filter(|_| offered.extensions() & READS_RESTORE_NOTICES != 0) {
            Some(known) => {
                RestoreNotice::request(device, offered.with_extensions(offered.extensions() | key), known)
            }
            None if key != 0 => {
                Header::offering(MessageKind::Hello, device, offered.with_extensions(key)).encode().to_vec()
            }
            None => encode_hello(device),
        }
    }

    pub fn take_restore_notice(&mut self, notice: &RestoreNotice, ticket: &Ticket, world: &mut World<'_>) {
        let generation = ticket.generation;
        if self.known_generation().is_none_or(|known| generation <= known)
            || !notice.verifies(&self.cluster, generation)
        {
            return;
        }
        // A generation is the time of the restore in seconds. Subtract the time since then, so that a terminal that has
        // already waited for its login does not wait again.
        let passed = ticket.stamp.as_millis().saturating_sub(u64::from(generation) * 1_000);
        let wait = below(self.saved.spread_millis.into(), world.rng).saturating_sub(passed);
        self.restore = Some(PendingRestore { generation, due: world.now.monotonic_millis + wait });
        // Refusals from before the restore say nothing about the restored cluster.
        (self.refusals, self.ticket_refusals) = Default::default();
        self.events.push_back(AgentEvent::ClusterRestored { generation });
    }

    /// The time in milliseconds until the terminal may re-key after a restore; `None` while a session on flash may
    /// still work.
    pub fn restore_rekey_in(&self, world: &World<'_>) -> Option<u64> {
        let sessions = u32::from(self.saved.current.is_some()) + u32::from(self.saved.next.is_some());
        let restore = self.restore.filter(|_| self.refusals.count >= sessions && self.may_rekey())?;
        Some(restore.due.saturating_sub(world.now.monotonic_millis))
    }

    /// A restore can undo a jump of log time. A fresh grant of the restored cluster then replaces the time and the token
    /// together. Its request was sealed at `sealed`, in monotonic milliseconds. Returns false if a fresher grant is needed.
    pub fn correct_time(&mut self, grant: &GrantBody, sealed: Option<u64>) -> bool {
        let is_restored =
            grant.generation > Generation::FIRST && Some(grant.generation) >= self.known_generation();
        if !is_restored || self.time.reached(self.now).millis_since(grant.stamp) <= CLOCK_SLACK_MILLIS {
            return true;
        }
        // The stored token may prove a payment that the restore has lost, so only another one replaces it.
        let is_valid = |token: &Option<String>, at| {
            token.as_ref().is_some_and(|it| license::check(it, at, self).is_ok())
        };
        if is_valid(&self.saved.license_token, self.time.reached(self.now))
            && !is_valid(&grant.license_token, grant.stamp)
        {
            return true;
        }
        let delay = sealed.map(|sealed| self.now.monotonic_millis.saturating_sub(sealed));
        let Some(delay) = delay.filter(|delay| *delay <= CLOCK_SLACK_MILLIS) else { return false };
        // Adding the whole delay keeps an attacker from gaining time by holding the grant back.
        self.replace_time(grant.stamp.plus_millis(delay));
        // An older agent may have stored the restored cluster's token, which that cluster does not send again.
        let since_restore = Timestamp::from_millis(u64::from(grant.generation - 1) * 1_000)..=grant.stamp;
        let stored =
            self.saved.license_token.as_ref().and_then(|it| license::check(it, grant.stamp, self).ok());
        if !stored.is_some_and(|claims| since_restore.contains(&claims.issued_at)) {
            self.delete_token();
        }
        true
    }

    /// Marks the pending notice as handled after a sealed reply. Returns whether there was one.
    pub fn settle_restore(&mut self) -> bool {
        let Some(restore) = self.restore.take() else { return false };
        self.saved.restore_obeyed = restore.generation;
        self.must_persist();
        true
    }

    /// The restored cluster has no license for this terminal. The license token stays in use until it expires.
    pub fn lose_activation(&mut self) {
        // A code may not help a terminal that had no service, so it polls its status instead.
        if self.saved.restricted || self.saved.license_token.is_none() {
            return self.await_code();
        }
        self.saved.forget_sessions();
        (self.saved.code_asked, self.rekey_tried_blank) = (true, true);
        self.must_persist();
        self.events.push_back(AgentEvent::CodeNeeded);
    }
}
