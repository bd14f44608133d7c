//! Enforces a minimum download speed. Otherwise a server that trickles bytes could keep a terminal busy with one
//! download until the offer expires. Pure.

use std::time::Duration;

/// The minimum number of bytes per [`PACE_WINDOW`]. A connection with fewer new bytes in total counts as empty.
pub(super) const PACE_BYTES_MIN: u64 = 4 * 1024;
const PACE_WINDOW: Duration = Duration::from_mins(1);

/// Measures one connection.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SpeedMonitor {
    /// The bytes received since the count last reached [`PACE_BYTES_MIN`].
    lately: u64,
    waited: Duration,
}

impl SpeedMonitor {
    /// Counts `bytes` that arrived after a wait of `waited`. Returns false if the connection is too slow.
    #[must_use]
    pub fn keeps_up(&mut self, bytes: u64, wait: Duration) -> bool {
        self.lately += bytes;
        self.waited += wait;
        if self.lately >= PACE_BYTES_MIN {
            (self.lately, self.waited) = (0, Duration::ZERO);
        }
        self.waited <= PACE_WINDOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trickle_of_bytes_is_too_slow_and_a_slow_link_is_not() {
        let mut drip = SpeedMonitor::default();
        let kept_up = (0..10).take_while(|_| drip.keeps_up(1, Duration::from_secs(29))).count();
        assert_eq!(kept_up, 2);
        let mut line = SpeedMonitor::default();
        assert!((0..1000).all(|_| line.keeps_up(200, Duration::from_secs(1))));
    }

    #[test]
    fn a_fast_start_does_not_excuse_a_later_trickle() {
        let mut pace = SpeedMonitor::default();
        assert!(pace.keeps_up(1_000_000, Duration::from_secs(1)));
        assert!(!(0..10).all(|_| pace.keeps_up(1, Duration::from_secs(29))));
    }
}
