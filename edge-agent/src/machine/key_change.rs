//! Moves the terminal to another key set, from a trust bundle or from new firmware (protocol.md 5.16).
//!
//! ```text
//!  keys change ─▶ reset counters and notices, ─▶ this terminal's turn ─▶ re-key ─▶ replace the sessions,
//!                 drop what is revoked                                             the token and the time
//! ```

use super::core::Core;
use super::effects::AgentEvent;
use super::known_time::KnownTime;
use super::license;
use super::saved_keys::{SavedKeys, UNKNOWN_SET};
use super::settings::CLOCK_SLACK_MILLIS;
use events::identity::key::PublicKey;
use events::license::token;
use events::time::Timestamp;
use protocol::envelope::activation::key_set_of;

impl Core {
    /// Brings the state in line with the pinned keys. Returns whether they have changed.
    pub fn adopt_keys(&mut self) -> bool {
        if self.check.identity.is_none() {
            return false;
        }
        let old = self.saved.keys.unwrap_or_else(|| self.infer_keys());
        let mut keys = old;
        (keys.key_set, keys.license_key) = (self.cluster.cluster_key.id, self.cluster.license_key);
        keys.revoked_through = self.trust.revoked_through;
        let is_replaced = (keys.key_set, keys.license_key) != (old.key_set, old.license_key);
        if is_replaced && keys.key_set == old.key_set {
            keys.session_set = UNKNOWN_SET;
        }
        // A terminal that failed its boot check cannot get another session, and provides no service with this one.
        let drops_sessions =
            keys.is_revoked(keys.session_set) && self.saved.newest_session().is_some() && self.may_rekey();
        if drops_sessions {
            self.saved.forget_sessions();
        }
        let has_changed = is_replaced || drops_sessions || keys.revoked_through > old.revoked_through;
        if has_changed {
            let session_key = old.previous_license_key.unwrap_or(old.license_key);
            let signer = self.token_signer(&[session_key, old.license_key]).unwrap_or(session_key);
            keys.previous_license_key = Some(signer).filter(|key| *key != keys.license_key);
            keys.is_time_suspect = true;
            // A code from an earlier boot cannot be sealed again, so it is still sent unless a thief could read it.
            self.saved.activation.take_if(|pending| {
                let is_replaceable = !pending.has_code || self.trust.sealed_code.is_some();
                is_replaced && is_replaceable
                    || key_set_of(&pending.message).is_none_or(|set| keys.is_revoked(set))
            });
            self.reset_cluster_values();
            self.events.push_back(AgentEvent::KeysChanged {
                key_set: keys.key_set,
                revoked_through: keys.revoked_through,
            });
        }
        self.saved.keys = Some(keys);
        has_changed
    }

    /// Agents up to 0.2.0 do not record their keys, but the token shows whether its session belongs to the pinned ones.
    fn infer_keys(&self) -> SavedKeys {
        let (key_set, pinned) = (self.cluster.cluster_key.id, self.cluster.license_key);
        if key_set == 1 || self.saved.boot_count == 0 {
            return SavedKeys::new(key_set, pinned);
        }
        match self.token_signer(&[pinned, self.trust.firmware_license_key]) {
            Some(signer) if signer == pinned => SavedKeys::new(key_set, pinned),
            signer => SavedKeys::new(UNKNOWN_SET, signer.unwrap_or(self.trust.firmware_license_key)),
        }
    }

    /// The key that signed the stored token, among `candidates` and the configured keys.
    fn token_signer(&self, candidates: &[PublicKey]) -> Option<PublicKey> {
        let held = self.saved.license_token.as_ref()?;
        let mut keys = candidates.iter().chain(&self.settings.license_keys);
        keys.find(|key| token::verify(key, held, Timestamp::ZERO).is_ok()).copied()
    }

    fn reset_cluster_values(&mut self) {
        let saved = &mut self.saved;
        self.lease_asked = std::mem::take(&mut saved.lease);
        (saved.obeyed, saved.restore_obeyed, self.rekey_directive, self.restore) = Default::default();
        (saved.case, saved.case_words, saved.service, saved.code_asked) = Default::default();
        (self.refusals, self.ticket_refusals, self.rekey_tickets, self.short_lived_epochs) =
            Default::default();
        (self.proving, self.status_interval, self.rekeys_after_status) = Default::default();
        self.must_persist();
    }

    /// Schedules the re-key to the pinned key set, if one is needed and possible.
    pub fn schedule_key_change(&mut self, delay: u64) {
        let is_needed = self.saved.keys.is_some_and(|keys| keys.needs_rekey()) && self.may_rekey();
        self.trust.rekey_due = is_needed.then_some(self.now.monotonic_millis + delay);
    }

    /// Makes a scheduled re-key due now. Returns whether there is one.
    pub fn hurry_key_change(&mut self) -> bool {
        self.trust.rekey_due = self.trust.rekey_due.map(|_| self.now.monotonic_millis);
        self.key_change_in().is_some()
    }

    /// The milliseconds until the re-key to the pinned key set, while it is unanswered.
    pub fn key_change_in(&self) -> Option<u64> {
        let due = self.trust.rekey_due.filter(|_| self.may_rekey())?;
        Some(due.saturating_sub(self.now.monotonic_millis))
    }

    /// Records the key set of a granted activation or re-key. Returns whether it differs from that of the old sessions.
    pub fn enter_key_set(&mut self, activation: &[u8]) -> bool {
        let Some((keys, set)) = self.saved.keys.as_mut().zip(key_set_of(activation)) else { return false };
        let has_moved = std::mem::replace(&mut keys.session_set, set) != set;
        if has_moved {
            // A resume from one of them would lead back to their key set.
            self.saved.forget_sessions();
        }
        self.trust.sealed_code = None;
        self.schedule_key_change(0);
        has_moved
    }

    /// Lets a grant under the pinned key set overrule the time and the token of the previous one.
    pub fn finish_key_change(&mut self, stamp: Timestamp) {
        let Some(keys) = self.saved.keys.as_mut().filter(|keys| !keys.needs_rekey()) else { return };
        let is_time_suspect = std::mem::take(&mut keys.is_time_suspect);
        if keys.revoked_through > 0 && keys.previous_license_key.take().is_some() {
            self.saved.license_token = None;
        }
        if is_time_suspect {
            self.replace_time(stamp);
        }
    }

    pub fn replace_time(&mut self, time: Timestamp) {
        if self.saved.time_floor > time.plus_millis(CLOCK_SLACK_MILLIS) {
            // These heartbeats report a clock rollback that never happened.
            self.saved.spool = Default::default();
        }
        self.saved.time_floor = time;
        self.saved.log_ahead_millis = 0;
        self.time = KnownTime::start(time, time, self.now);
    }

    /// Handles a final refusal of a re-key. The next boot, or the next token of the old key set, leads to another attempt.
    pub fn abandon_key_change(&mut self, is_unlicensed: bool) {
        self.trust.rekey_due = None;
        if let Some(keys) = &mut self.saved.keys
            && is_unlicensed
            && keys.is_revoked(keys.session_set)
        {
            (keys.session_set, keys.previous_license_key) = (keys.key_set, None);
            self.await_code();
        }
    }

    /// Whether a message that only the pre-shared key authenticates could be a thief's attempt to disturb playback.
    pub fn distrusts_pre_shared_key(&self) -> bool {
        let is_valid = |token| license::check(token, self.time.current(self.now), self).is_ok();
        self.trust.revoked_through > 0 && self.saved.license_token.as_deref().is_some_and(is_valid)
    }
}
