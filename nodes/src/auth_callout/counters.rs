//! Counters of the auth callout since the node started.

use super::judge::LoginRefusal;
use prometheus_client::metrics::counter::Counter;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct CalloutCounters {
    pub(super) admitted: Counter,
    /// Not answered: the server had stopped waiting.
    pub(super) late: Counter,
    /// Connections of banned sources that were closed.
    pub(super) cut: Counter,
    /// Connections that were closed because a device or a lot had too many.
    pub(super) excess_closed: Counter,
    outside: [Counter; LoginRefusal::ALL.len()],
}

impl CalloutCounters {
    pub(super) fn refuse(&self, outside: LoginRefusal) {
        self.outside[outside as usize].inc();
    }

    /// Returns the counters by their names in `status` and metrics.
    #[must_use]
    pub fn by_name(&self) -> BTreeMap<String, u64> {
        let plain = [
            ("gate_admitted", &self.admitted),
            ("gate_late", &self.late),
            ("gate_cut", &self.cut),
            ("gate_excess_closed", &self.excess_closed),
        ];
        let plain = plain.into_iter().map(|(name, counter)| (name.to_owned(), counter.get()));
        let outside = LoginRefusal::ALL.into_iter().zip(&self.outside);
        let outside = outside.map(|(why, counter)| (format!("gate_refused_{}", why.as_str()), counter.get()));
        plain.chain(outside).collect()
    }
}
