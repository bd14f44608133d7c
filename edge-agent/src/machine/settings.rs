//! The settings that an operator may change. The defaults suit a fleet of a million terminals.

use events::identity::key::PublicKey;
use events::vocabulary::challenge::abilities::{ANSWERS_CHALLENGES, SHOWS_WORDS, SPREADS_LOGINS};
use events::vocabulary::challenge::extensions::{
    READS_LICENSE_END, READS_REFUSAL_PROOFS, READS_RESTORE_NOTICES, READS_SERVICE_NOTICES,
};
use protocol::envelope::SuiteSet;

/// All durations are milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Version of the terminal's firmware, as heartbeats report it.
    pub firmware: u32,
    /// The agent's capabilities, and the cipher suites that it offers for the cluster to choose from.
    pub offered: SuiteSet,
    /// The shell can sign with a hardware key: see [`Machine::wants_signature`](super::Machine::wants_signature).
    pub has_hardware_key: bool,
    /// Traffic costs money, so a terminal without a license asks for one less often.
    pub is_metered: bool,
    /// License keys to accept in addition to the one in the cluster file, during key rotation.
    pub license_keys: Vec<PublicKey>,
    /// A request without an answer is sent again after this long, plus back-off.
    pub reply_timeout: u64,
    /// Upper end of the first back-off; doubles with each attempt.
    pub backoff_first: u64,
    /// The back-off never grows beyond this.
    pub backoff_max: u64,
    /// An agent re-keys by itself at most this often (protocol.md rule 6).
    pub rekey_interval: u64,
    /// An agent-initiated re-key is delayed by a random time up to this, so that a fleet does not re-key all at once.
    pub rekey_jitter: u64,
    /// How many resumes with fresh tickets must be refused before the agent re-keys.
    pub resume_refusals_before_rekey: u32,
    /// How long unsealed refusals must continue before the agent re-keys. An attacker can send them.
    pub unsealed_refusals_before_rekey: u64,
    /// How many tickets a re-key may use without a sealed reply, if the agent has a session to fall back to.
    pub tickets_per_rekey: u32,
    /// How many unsealed hints of a stale epoch must come before the agent resumes.
    pub stale_hints_before_resume: u32,
    /// How many attempts at one request may get no valid reply before the agent starts over with `hello`.
    pub attempts_before_hello: u32,
    /// The time floor is written at least this often; each write wears the flash.
    pub time_floor_interval: u64,
    /// The number of heartbeats to buffer during an outage, up to `limits::SPOOL_BODIES_MAX`. 0 disables spooling.
    pub spool_bodies: usize,
    /// The minimum interval between heartbeats during an outage. Otherwise, they are created at the granted interval.
    pub spool_interval_min: u64,
    /// If only the spool has changed, it is written at most this often, to limit flash wear. A power cut loses the
    /// heartbeats since the last write.
    pub spool_write_interval: u64,
    /// If a heartbeat that carries spooled heartbeats gets no verdict, the agent stops attaching them for this long.
    pub spool_rest: u64,
    /// A report of a failed boot check is sent this many times, because the agent trusts no answer to it.
    pub tamper_attempts: u32,
    /// The delay before a new report of a failed boot check.
    pub tamper_interval: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            firmware: 1,
            offered: SuiteSet::ALL
                .with_abilities(ANSWERS_CHALLENGES | SHOWS_WORDS | SPREADS_LOGINS)
                .with_extensions(
                    READS_RESTORE_NOTICES | READS_SERVICE_NOTICES | READS_REFUSAL_PROOFS | READS_LICENSE_END,
                ),
            has_hardware_key: false,
            is_metered: false,
            license_keys: Vec::new(),
            reply_timeout: 5_000,
            backoff_first: 1_000,
            backoff_max: 300_000,
            rekey_interval: 3_600_000,
            rekey_jitter: 600_000,
            resume_refusals_before_rekey: 6,
            unsealed_refusals_before_rekey: 900_000,
            tickets_per_rekey: 3,
            stale_hints_before_resume: 3,
            attempts_before_hello: 8,
            time_floor_interval: 3_600_000,
            spool_bodies: 256,
            spool_interval_min: 60_000,
            spool_write_interval: 3_600_000,
            spool_rest: 600_000,
            tamper_attempts: 4,
            tamper_interval: 21_600_000,
        }
    }
}

/// The granted interval is sealed and therefore authentic. These bounds only keep an operator's mistake from stopping a
/// terminal.
pub const INTERVAL_MILLIS_MIN: u64 = 50;
pub const INTERVAL_MILLIS_MAX: u64 = 7 * 24 * 3_600_000;
/// The maximum delay that an unsealed `retry after` can cause, because an attacker can forge one.
pub const RETRY_AFTER_MILLIS_MAX: u64 = 300_000;
/// The wall clock may be behind the time floor by this much before the agent reports a rollback.
pub const CLOCK_SLACK_MILLIS: u64 = 300_000;
