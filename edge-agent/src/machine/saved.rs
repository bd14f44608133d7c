//! The persistent state, which each boot loads from flash.
//!
//! Invariants:
//! - `current` is the newest epoch that the cluster confirmed with a sealed reply. `next` was granted and is on flash,
//!   but has had no valid verdict yet. `next` is used only after it is durable (protocol.md rule 5).
//! - While `next_spoken` is false, nothing has been sealed in `next`. The cluster cannot have confirmed it, so the
//!   agent may resume from `current`. The agent persists the flag before it sends the first message in `next`,
//!   or with the grant if a code has replaced `current`.
//! - If the agent falls back to `current` after using `next`, it deletes `next` from flash, because using it again
//!   would prove to the cluster that there are two terminals (rule 4). `went_back` allows only one fallback per
//!   `current`.
//! - `activation` is persisted before its first transmission, and contains no plaintext code (rule 18).
//! - `obeyed`, `time_floor`, `time_reached` and `epoch_highest` never decrease, unless the flash returns stale data.
//!   A change of keys resets the first three, and a restore may reset the times.

use super::saved_keys::SavedKeys;
use super::service::ShownService;
use super::spool::Spool;
use events::case_notice::CaseNotice;
use events::case_number::CaseNumber;
use events::identity::key::PublicKey;
use events::ids::{BootId, DeviceId, Epoch, Generation};
use events::limits::SPOOL_BODIES_MAX;
use events::service::ServiceNotice;
use events::time::Timestamp;
use events::vocabulary::shared::{DirectiveId, FlagKind, Legitimacy, Suite};
use protocol::envelope::SuiteSet;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The layout version, which is the first byte of the payload. A layout that only appends fields gets the next number.
/// If a boot loader falls back to an older agent, that agent reads the fields that it knows.
/// Since layout 12, zeros may follow them.
const LAYOUT: u8 = 14;
/// Earlier layouts, and how many fields each lacks at its end.
const EARLIER_LAYOUTS: [(u8, usize); 9] =
    [(5, 11), (6, 9), (7, 8), (8, 7), (9, 6), (10, 4), (11, 2), (12, 2), (13, 1)];
/// Layouts from this number on must not be read by older agents.
const LAYOUT_OF_ANOTHER_KIND: u8 = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SavedError {
    #[error("the state has format version {0}, which this agent does not support")]
    Layout(u8),
    #[error("the state is malformed")]
    Malformed,
    #[error("the state belongs to another device")]
    OtherDevice,
}

/// A session on flash. Its keys are derived from `resumption` when it is used.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SavedSession {
    pub epoch: Epoch,
    pub suite: Suite,
    /// The cluster's generation that granted it (rule 7).
    pub generation: Generation,
    pub resumption: Zeroizing<Vec<u8>>,
}

/// A sealed activation or re-key that was not answered yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SavedActivation {
    pub message: Vec<u8>,
    pub exporter: Zeroizing<Vec<u8>>,
    /// The boot that sealed it. Only that boot may send heartbeats in the granted epoch (rule 8).
    pub boot: BootId,
    /// False for a re-key.
    pub has_code: bool,
    pub offered: SuiteSet,
    /// The directive that demands the re-key, or zero for none. It counts as applied once a sealed reply arrives.
    pub directive: DirectiveId,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SavedState {
    pub device: DeviceId,
    pub boot_count: u32,
    pub epoch_highest: Epoch,
    pub current: Option<SavedSession>,
    pub next: Option<SavedSession>,
    pub next_spoken: bool,
    pub activation: Option<SavedActivation>,
    /// The highest directive that the agent has applied (rule 12).
    pub obeyed: DirectiveId,
    /// The cluster restricts this terminal. A directive sets this immediately, and a sealed legitimacy clears it.
    pub restricted: bool,
    pub legitimacy: Legitimacy,
    /// The newest time in a sealed answer (rule 14).
    pub time_floor: Timestamp,
    /// Wall time of the last re-key that the agent began by itself.
    pub rekeyed_at: Timestamp,
    pub license_token: Option<String>,
    /// Counter of the license lease that the token belongs to.
    pub lease: u32,
    /// Heartbeats that could not be sent.
    pub spool: Spool,
    /// Whether the agent resumed from `current` after it had already used the next epoch.
    pub went_back: bool,
    /// A lower bound for the time of the last write, from the latest sealed time and the monotonic time since. After a
    /// boot, lease checks start from this time. The agent does not report it.
    pub time_reached: Timestamp,
    /// Why the cluster restricts the terminal or its license, for its screen.
    pub case: Option<CaseNotice>,
    /// The cluster asks for the activation code.
    pub code_asked: bool,
    /// The reason text for this case, if the cluster sent one.
    pub case_words: Option<(CaseNumber, String)>,
    /// The window over which this region's terminals spread their logins. It is persisted because a power cut restarts
    /// them all at once.
    pub spread_millis: u32,
    /// The components that differed from the record when the cluster last saw the fingerprint. Bit n is kind n.
    pub told_differing: u16,
    /// The generation of the last restore notice that was handled, meaning that a sealed reply arrived after it.
    pub restore_obeyed: Generation,
    /// The last service notice, encoded.
    pub service: Option<[u8; ServiceNotice::BYTES]>,
    /// When the license of the token ends, if the cluster said so; zero means never.
    pub license_end: Option<Timestamp>,
    /// `None` until the first start, and after an agent up to 0.2.0 has written the state.
    pub keys: Option<SavedKeys>,
    /// How far the wall clock was ahead at the last sealed reply.
    pub wall_ahead_millis: u64,
    /// How far the known time is ahead of the nodes' clocks, after a jump of log time.
    pub log_ahead_millis: u64,
}

impl SavedState {
    /// The state of a terminal that was never switched on.
    pub fn fresh(device: DeviceId) -> Self {
        SavedState {
            device,
            boot_count: 0,
            epoch_highest: Epoch::NONE,
            current: None,
            next: None,
            next_spoken: false,
            activation: None,
            obeyed: DirectiveId::default(),
            restricted: false,
            legitimacy: Legitimacy::Provisioned,
            time_floor: Timestamp::ZERO,
            rekeyed_at: Timestamp::ZERO,
            license_token: None,
            lease: 0,
            spool: Spool::default(),
            went_back: false,
            time_reached: Timestamp::ZERO,
            case: None,
            code_asked: false,
            case_words: None,
            spread_millis: 0,
            told_differing: 0,
            restore_obeyed: Generation(0),
            service: None,
            license_end: None,
            keys: None,
            wall_ahead_millis: 0,
            log_ahead_millis: 0,
        }
    }

    pub fn encode(&self) -> Zeroizing<Vec<u8>> {
        /// Larger than any state, because a vector that grows leaves copies of secrets in memory.
        const CAPACITY: usize = 8 * 1024 + SPOOL_BODIES_MAX * Spool::BODY_BYTES_MAX;
        let mut bytes = Vec::with_capacity(CAPACITY);
        bytes.push(LAYOUT);
        #[allow(clippy::expect_used, reason = "plain data of known lengths always encodes")]
        postcard::to_extend(self, &mut bytes).expect("a state can be encoded");
        Zeroizing::new(bytes)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, SavedError> {
        let (layout, body) = bytes.split_first().ok_or(SavedError::Malformed)?;
        let whole;
        let body = match *layout {
            LAYOUT..LAYOUT_OF_ANOTHER_KIND => body,
            other => {
                let earlier = EARLIER_LAYOUTS.into_iter().find(|(earlier, _)| *earlier == other);
                let (_, missing) = earlier.ok_or(SavedError::Layout(other))?;
                // Each missing field defaults to `None`, `false` or 0, all of which encode as one zero byte.
                whole = Zeroizing::new([body, &vec![0; missing]].concat());
                &whole[..]
            }
        };
        let (saved, rest) =
            postcard::take_from_bytes::<SavedState>(body).map_err(|_| SavedError::Malformed)?;
        if rest.iter().all(|byte| *byte == 0) || *layout > LAYOUT {
            Ok(saved)
        } else {
            Err(SavedError::Malformed)
        }
    }

    /// Makes `session` the current one until a successor is confirmed, and resets the previous session's flags.
    pub fn keep(&mut self, session: SavedSession) {
        self.went_back &= self.current.as_ref().is_some_and(|current| current.epoch == session.epoch);
        self.current = Some(session);
    }

    pub fn forget_sessions(&mut self) {
        (self.current, self.next, self.next_spoken) = (None, None, false);
    }

    pub fn shown_case(&self) -> Option<ShownCase> {
        let notice = self.case?;
        let words = self.case_words.as_ref().filter(|(case, _)| *case == notice.case);
        let reason = words.map_or(notice.reason(), |(_, words)| words).to_owned();
        Some(ShownCase { number: notice.case, reason, kind: notice.kind, until: notice.until })
    }

    /// Whether the cluster has lost this terminal's activation in a restore, and it still has no session.
    pub fn has_lost_activation(&self) -> bool {
        self.code_asked && self.newest_session().is_none()
    }

    /// The newest session that the cluster granted.
    pub fn newest_session(&self) -> Option<&SavedSession> {
        self.next.as_ref().or(self.current.as_ref())
    }
}

/// The case that a terminal shows to its customer while automation restricts it or its license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShownCase {
    pub number: CaseNumber,
    pub reason: String,
    /// The flag kind, for localizing the screen. `None` if only `reason` describes the case.
    pub kind: Option<FlagKind>,
    /// When the restriction expires; zero for never.
    pub until: Timestamp,
}

/// The parts of a state that `muster-agent status` shows; no secrets.
#[derive(Clone, Debug, Serialize)]
pub struct StateSummary {
    pub device: DeviceId,
    pub boot_count: u32,
    /// The newest epoch on flash; none before the first activation.
    pub epoch: Option<Epoch>,
    /// Whether the agent has verified a verdict in that epoch.
    pub epoch_proven: bool,
    pub suite: Option<Suite>,
    pub activation_pending: bool,
    pub restricted: bool,
    pub legitimacy: Legitimacy,
    pub obeyed: DirectiveId,
    pub time_floor: Timestamp,
    /// It has a license token, which may have expired.
    pub licensed: bool,
    /// When the license ends, if known; zero means never.
    pub license_ends: Option<Timestamp>,
    /// The cluster's last stated reason why the terminal may not play.
    pub service: Option<ShownService>,
    /// Spooled heartbeats on flash that the cluster does not have yet.
    pub spooled: usize,
    /// Why the cluster restricts the terminal or its license: the text for the screen, and the number for support.
    pub case: Option<ShownCase>,
    /// The cluster asks for the activation code. `muster-agent activate` sends it, also while the terminal is
    /// restricted.
    pub code_asked: bool,
    /// The cluster was restored from a backup that is older than this terminal's activation. The code must be entered again.
    pub activation_lost: bool,
    /// After a start or an outage, the terminal delays its login by a random time up to this, unless a customer is
    /// waiting.
    pub spread_millis: u32,
    /// The key set has changed, and the cluster has not granted a re-key under the new one yet.
    pub rekey_pending: bool,
    /// The replaced key that signed the token.
    #[serde(skip)]
    pub previous_license_key: Option<PublicKey>,
    /// The stored times come from keys that have been replaced.
    #[serde(skip)]
    pub is_time_suspect: bool,
    /// For `doctor`, which checks the lease against it.
    #[serde(skip)]
    pub time_reached: Timestamp,
    #[serde(skip)]
    pub wall_ahead_millis: u64,
    #[serde(skip)]
    pub log_ahead_millis: u64,
    /// For `doctor`, which checks it; never shown.
    #[serde(skip)]
    pub license_token: Option<String>,
}

impl StateSummary {
    /// The time with which an agent would start from this state.
    #[must_use]
    pub fn known_time(&self, wall: Timestamp) -> Timestamp {
        super::known_time::estimate(self.time_floor.max(self.time_reached), wall, self.wall_ahead_millis)
    }

    /// The stored time without a jump of log time. `None` if there was none.
    pub(crate) fn time_without_jump(&self) -> Option<Timestamp> {
        let reached =
            self.time_floor.max(self.time_reached).as_millis().saturating_sub(self.log_ahead_millis);
        (self.log_ahead_millis > 0).then(|| Timestamp::from_millis(reached))
    }

    /// Reads the payload of a state file.
    pub fn parse(payload: &[u8]) -> Result<Self, SavedError> {
        let saved = SavedState::decode(payload)?;
        let session = saved.newest_session();
        Ok(StateSummary {
            device: saved.device,
            boot_count: saved.boot_count,
            epoch: session.map(|session| session.epoch),
            epoch_proven: saved.next.is_none() && saved.current.is_some(),
            suite: session.map(|session| session.suite),
            activation_pending: saved.activation.is_some(),
            restricted: saved.restricted,
            license_ends: saved.license_token.as_ref().and(saved.license_end),
            legitimacy: saved.legitimacy,
            obeyed: saved.obeyed,
            time_floor: saved.time_floor,
            case: saved.shown_case(),
            service: saved.service().map(Into::into),
            code_asked: saved.code_asked,
            activation_lost: saved.has_lost_activation(),
            spread_millis: saved.spread_millis,
            rekey_pending: saved.epoch_highest > Epoch::NONE
                && saved.keys.is_some_and(|keys| keys.needs_rekey()),
            previous_license_key: saved.keys.and_then(|keys| keys.previous_license_key),
            is_time_suspect: saved.keys.is_some_and(|keys| keys.is_time_suspect),
            time_reached: saved.time_reached,
            wall_ahead_millis: saved.wall_ahead_millis,
            log_ahead_millis: saved.log_ahead_millis,
            licensed: saved.license_token.is_some(),
            spooled: saved.spool.len(),
            license_token: saved.license_token,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_in_the_released_layout_is_read_as_having_no_case() {
        let saved = SavedState { boot_count: 7, ..SavedState::fresh(DeviceId::from_bytes([4; 16])) };
        let newest = saved.encode();
        for (layout, missing) in EARLIER_LAYOUTS {
            let mut released = newest[..newest.len() - missing].to_vec();
            released[0] = layout;
            let read = SavedState::decode(&released).unwrap();
            assert_eq!((read.boot_count, read.case), (7, None));
            assert_eq!(*read.encode(), *newest);
        }
    }

    #[test]
    fn after_a_boot_loader_fallback_the_agent_reads_the_known_fields_of_a_newer_state() {
        let saved = SavedState {
            boot_count: 7,
            restricted: true,
            ..SavedState::fresh(DeviceId::from_bytes([4; 16]))
        };
        let known = saved.encode();
        let mut newer = [known.as_slice(), b"what came later"].concat();
        assert!(SavedState::decode(&newer).is_err(), "its own layout has nothing more at its end");
        newer[0] = LAYOUT + 1;
        let read = SavedState::decode(&newer).unwrap();
        assert_eq!(*read.encode(), *known);
        newer[0] = LAYOUT_OF_ANOTHER_KIND;
        assert!(SavedState::decode(&newer).is_err());
    }
}
