//! Counters that appear in both the status and the metrics.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug)]
pub struct CounterReading {
    pub help: &'static str,
    pub count: u64,
}

pub type NamedCounters = BTreeMap<String, CounterReading>;

/// Takes the name, help text and count of each counter. The metrics reference is generated from the calls.
pub(crate) fn named_counters<const N: usize>(counters: [(&str, &'static str, u64); N]) -> NamedCounters {
    counters.map(|(name, help, count)| (name.to_owned(), CounterReading { help, count })).into()
}
