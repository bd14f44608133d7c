//! Counters of the auth callout since the node started.

use super::judge::LoginRefusal;
use crate::telemetry::counters::{NamedCounters, named_counters};
use prometheus_client::metrics::counter::Counter;

#[derive(Debug, Default)]
pub struct CalloutCounters {
    pub(super) admitted: Counter,
    pub(super) late: Counter,
    pub(super) cut: Counter,
    pub(super) excess_closed: Counter,
    outside: [Counter; LoginRefusal::ALL.len()],
}

impl CalloutCounters {
    pub(super) fn refuse(&self, outside: LoginRefusal) {
        self.outside[outside as usize].inc();
    }

    /// Returns the counters by their names in `status` and metrics.
    #[must_use]
    pub fn by_name(&self) -> NamedCounters {
        let [nobody, unproven, unknown, banned] =
            LoginRefusal::ALL.map(|why| self.outside[why as usize].get());
        named_counters([
            ("gate_admitted", "NATS logins that this node accepted", self.admitted.get()),
            ("gate_refused_banned", "Logins rejected because the NATS user is banned", banned),
            (
                "gate_refused_nobody",
                "Logins rejected because the credentials have no recognized format",
                nobody,
            ),
            (
                "gate_refused_unknown",
                "Logins rejected for an unknown device or lot; check that its manifest is imported",
                unknown,
            ),
            ("gate_refused_unproven", "Logins rejected for an invalid signature or password", unproven),
            (
                "gate_late",
                "Logins not answered because the server had already timed out; terminals retry",
                self.late.get(),
            ),
            ("gate_cut", "Connections of banned NATS users that were closed", self.cut.get()),
            (
                "gate_excess_closed",
                "Leaked connections of devices and lots that this node closed; see \
                 docs/reference/nats.md#leaked-connections",
                self.excess_closed.get(),
            ),
        ])
    }
}
