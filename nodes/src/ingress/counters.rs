//! Counters of ingress since the node started, for `status` and metrics.

use events::vocabulary::rejection::RejectionReason;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Declares each counter once, and generates the code that counts, reads and reports it as `ingress_<name>`.
macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// Counters that tasks and threads share.
        #[derive(Default)]
        pub(super) struct Counters {
            $(pub $name: Counter,)+
            refused: [Counter; RejectionReason::ALL.len()],
        }

        /// The counters at one moment.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct IngressCounters {
            $($(#[$doc])* pub $name: u64,)+
            /// By reason; reasons that never occurred are left out.
            pub refused: BTreeMap<&'static str, u64>,
            /// Batches proposed.
            pub batches: u64,
            /// Jobs begun on the P-384 threads.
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
            /// By the names that `status` and metrics give them.
            #[must_use]
            pub fn by_name(&self) -> BTreeMap<String, u64> {
                let IngressCounters { $($name,)+ refused, batches, p384 } = self;
                let plain = [$((stringify!($name), $name),)+ ("batches", batches), ("p384", p384)];
                let plain = plain.map(|(name, count)| (format!("ingress_{name}"), *count));
                let refused = refused.iter().map(|(why, count)| (format!("ingress_refused_{why}"), *count));
                refused.chain(plain).collect()
            }
        }
    };
}

counters! {
    received,
    /// Hellos answered with a ticket.
    tickets,
    /// Granted activations. `resumes` likewise counts only granted ones.
    activations,
    resumes,
    tamper_reports,
    /// Answered, with an offer or without.
    update_requests,
    /// Admitted as rows of a batch.
    heartbeats_routine,
    /// Admitted as events.
    heartbeats_irregular,
    verdicts,
    /// Answered again from applied state, logged once.
    retries,
    /// Messages that waited for this node to catch up.
    parked,
    /// Not answered, since it is unknown whether they were committed.
    unanswered,
    /// Secrets of devices and lots that were unwrapped, decoys included.
    unwrapped,
    /// Session keys that were derived, decoys included.
    derived,
    /// Secrets that did not unwrap: this node's keyring lacks their key.
    lacking,
    /// Requests of bound devices without a valid signature of their hardware key.
    key_refusals,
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
    /// Heartbeats that wait for the next batch.
    pub queued_heartbeats: usize,
    /// Events that wait for the next batch.
    pub queued_events: usize,
    /// P-384 jobs at work.
    pub p384_running: usize,
    /// P-384 jobs that wait for a thread.
    pub p384_waiting: usize,
}

impl Counters {
    pub(super) fn refuse(&self, reason: RejectionReason) {
        if let Some(at) = RejectionReason::ALL.iter().position(|known| *known == reason) {
            self.refused[at].add(1);
        }
    }
}
