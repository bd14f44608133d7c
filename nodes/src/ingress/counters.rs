//! Counters of ingress since the node started, for `status` and metrics.

use crate::telemetry::counters::{CounterReading, NamedCounters, named_counters};
use events::vocabulary::rejection::RejectionReason;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Declares each counter once, and generates the code that counts, reads and reports it as `ingress_<name>`. The doc
/// comment is the help text of the metric.
macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// Counters that tasks and threads share.
        #[derive(Default)]
        pub(super) struct Counters {
            $(pub $name: Counter,)+
            refused: [Counter; RejectionReason::ALL.len()],
        }

        /// The counters at one moment.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct IngressCounters {
            $($(#[doc = $doc])+ pub $name: u64,)+
            /// By reason; reasons that never occurred are left out.
            pub refused: BTreeMap<&'static str, u64>,
            pub batches: u64,
            pub p384: u64,
        }

        impl Counters {
            pub fn read(&self, batches: u64, p384: u64) -> IngressCounters {
                let refused = RejectionReason::ALL.iter().zip(&self.refused);
                let refused = refused.map(|(reason, count)| (reason.as_str(), count.get()));
                let refused = refused.filter(|(_, count)| *count > 0).collect();
                IngressCounters { $($name: self.$name.get(),)+ refused, batches, p384 }
            }
        }

        impl IngressCounters {
            fn declared(&self) -> NamedCounters {
                named_counters([$((
                    concat!("ingress_", stringify!($name)),
                    concat!($($doc),+).trim().trim_end_matches('.'),
                    self.$name,
                ),)+])
            }
        }
    };
}

counters! {
    /// Messages received from NATS.
    received,
    /// Hello messages answered with a ticket.
    tickets,
    /// Activations granted.
    activations,
    /// Session resumptions granted.
    resumes,
    /// Tamper reports accepted.
    tamper_reports,
    /// Update requests answered, with or without an offer.
    update_requests,
    /// Heartbeats accepted as rows of a batch.
    heartbeats_routine,
    /// Heartbeats accepted as individual events.
    heartbeats_irregular,
    /// Verdicts encrypted and sent to NATS.
    verdicts,
    /// Retried messages that were answered from the applied state.
    retries,
    /// Messages that waited for this node to catch up.
    parked,
    /// Messages left unanswered because their commit status was unknown.
    unanswered,
    /// Cache misses that required decrypting a secret from the log, including decoys.
    unwrapped,
    /// Cache misses that required deriving a key, including decoys.
    derived,
    /// Secrets that could not be decrypted, because their key is retired or missing from the keyring.
    lacking,
    /// Requests with the secrets of a bound device, but without a valid hardware key signature; see
    /// docs/terminals/hardware-keys.md.
    key_refusals,
}

impl IngressCounters {
    /// By the names that `status` and metrics give them.
    #[must_use]
    pub fn by_name(&self) -> NamedCounters {
        let mut all = named_counters([
            ("ingress_batches", "Batches proposed", self.batches),
            ("ingress_p384", "Jobs started on the P-384 worker threads", self.p384),
        ]);
        all.extend(self.declared());
        // These are exported as one labeled metric, which has its own help text.
        for (reason, &count) in &self.refused {
            all.insert(format!("ingress_refused_{reason}"), CounterReading { help: "", count });
        }
        all
    }
}

#[derive(Debug, Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    pub(super) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// How full the queues of ingress are at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IngressLevels {
    pub queued_heartbeats: usize,
    pub queued_events: usize,
    pub p384_running: usize,
    pub p384_waiting: usize,
}

impl Counters {
    pub(super) fn refuse(&self, reason: RejectionReason) {
        if let Some(at) = RejectionReason::ALL.iter().position(|known| *known == reason) {
            self.refused[at].add(1);
        }
    }
}
