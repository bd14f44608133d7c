//! Shares the machine's known time with TLS clients and the update worker.

use super::clock::wall_time;
use super::node_time::{NodeTime, Reading};
use crate::machine::{EARLIEST_SET_CLOCK, StateSummary};
use events::time::Timestamp;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::watch;

/// A smaller correction wakes nobody.
const JUMP_MILLIS_MIN: u64 = 1_000;

/// A shared handle. Until it is set, it shows the wall clock.
#[derive(Clone, Debug, Default)]
pub struct TrustedClock(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    known: Option<Reading>,
    is_authenticated: bool,
    /// The known time comes from replaced keys, whose thief could have advanced it until no certificate is valid.
    is_suspect: bool,
    node_time: NodeTime,
    accepted_until: Option<UnixTime>,
    /// When the image was written; zero if unknown.
    image_written: Timestamp,
}

impl TrustedClock {
    #[must_use]
    pub fn knowing(time: Timestamp) -> Self {
        let clock = TrustedClock::default();
        clock.set(time, false);
        clock
    }

    /// The clock of a boot that has had no reply yet.
    #[must_use]
    pub fn of_boot(image: [&Path; 2], state: Option<&StateSummary>) -> Self {
        let written = image
            .into_iter()
            .filter_map(|file| file.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok());
        let mut node_time = NodeTime::default();
        if let Some(time) = state.and_then(StateSummary::time_without_jump) {
            node_time.presume(time);
        }
        TrustedClock(watch::Sender::new(State {
            known: state.map(|state| Reading::new(state.known_time(wall_time()))),
            node_time,
            is_suspect: state.is_some_and(|state| state.is_time_suspect),
            image_written: Timestamp::from_millis(written.max().unwrap_or_default().as_millis() as u64),
            ..State::default()
        }))
    }

    pub fn set(&self, time: Timestamp, is_authenticated: bool) {
        let has_jumped = self.now().as_millis().abs_diff(time.as_millis()) > JUMP_MILLIS_MIN;
        self.0.send_if_modified(|state| {
            state.known = Some(Reading::new(time));
            std::mem::replace(&mut state.is_authenticated, is_authenticated) != is_authenticated || has_jumped
        });
    }

    /// Notes the end of a certificate that was accepted before the time was authenticated.
    pub(super) fn accepted_until(&self, end: UnixTime) {
        self.0.send_if_modified(|state| {
            state.accepted_until = state.accepted_until.into_iter().chain([end]).min();
            false
        });
    }

    /// Whether the first authenticated `time` shows that an accepted certificate has expired.
    pub(crate) fn has_accepted_expired(&self, time: Timestamp) -> bool {
        let state = self.0.borrow();
        !state.is_authenticated
            && state.accepted_until.is_some_and(|end| end.as_secs() < time.as_millis() / 1_000)
    }

    pub fn set_suspect(&self, is_suspect: bool) {
        self.0.send_if_modified(|state| std::mem::replace(&mut state.is_suspect, is_suspect) != is_suspect);
    }

    pub(crate) fn node_time(&self) -> NodeTime {
        self.0.borrow().node_time
    }

    pub(crate) fn update_node_time(&self, update: impl FnOnce(&mut NodeTime)) {
        self.0.send_if_modified(|state| {
            update(&mut state.node_time);
            false
        });
    }

    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.0.borrow().known.map_or_else(wall_time, Reading::now)
    }

    /// The time, if a sealed reply has confirmed it in this boot.
    #[must_use]
    pub fn authenticated(&self) -> Option<Timestamp> {
        let state = self.0.borrow();
        state.known.filter(|_| state.is_authenticated).map(Reading::now)
    }

    #[must_use]
    pub fn jumps(&self) -> ClockJumps {
        ClockJumps(self.0.subscribe())
    }

    /// A second time for certificates, because the known time may have jumped ahead. While it is suspect, this is the time
    /// that a terminal without a state would use.
    pub(super) fn alternative(&self) -> Option<UnixTime> {
        let state = self.0.borrow();
        // A node that lags reports an early time, so the wall clock must not contradict it.
        let node_time = state.node_time.now().map(|time| time.max(wall_time()));
        Some(state.for_certificates(state.is_suspect.then(wall_time).or(node_time)?))
    }
}

impl State {
    /// The date of the image helps a terminal whose cluster answers no time request.
    fn for_certificates(&self, known: Timestamp) -> UnixTime {
        let known = if known < EARLIEST_SET_CLOCK { known.max(self.image_written) } else { known };
        UnixTime::since_unix_epoch(Duration::from_millis(
            self.node_time.enforced().map_or(known, Reading::now).as_millis(),
        ))
    }
}

impl TimeProvider for TrustedClock {
    fn current_time(&self) -> Option<UnixTime> {
        let now = self.now();
        Some(self.0.borrow().for_certificates(now))
    }
}

pub struct ClockJumps(watch::Receiver<State>);

impl ClockJumps {
    /// Waits until the time has jumped or was authenticated, or the clock is dropped. Cancel safe.
    pub async fn next(&mut self) {
        let _dropped = self.0.changed().await;
    }
}
