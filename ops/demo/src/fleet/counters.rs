//! The counters of a fleet.

use crate::cluster::tap::is_in_log;
use edge_agent::machine::{AgentEvent, SessionOrigin, Transmit, TransmitKind};
use std::collections::BTreeMap;

/// Sums over all terminals since the fleet started.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counters {
    pub terminals: u64,
    /// Boot checks that passed.
    pub booted: u64,
    pub restricted: u64,
    /// Heartbeats that were encrypted and sent, excluding retries.
    pub heartbeats_sent: u64,
    /// Verified verdicts confirming that a heartbeat is durable on a majority of nodes.
    pub heartbeats_acknowledged: u64,
    /// Retried requests of any kind.
    pub retries: u64,
    pub activations: u64,
    pub rekeys: u64,
    pub resumes: u64,
    pub activations_refused: u64,
    pub codes_needed: u64,
    pub tamper_reports: u64,
    pub directives_obeyed: u64,
    /// Unencrypted refusals, by reason.
    pub refusals: BTreeMap<String, u64>,
}

impl Counters {
    pub(super) fn count_transmit(&mut self, transmit: &Transmit, is_retry: bool) {
        self.retries += u64::from(is_retry);
        self.heartbeats_sent += u64::from(!is_retry && transmit.kind == TransmitKind::Heartbeat);
    }

    pub(super) fn count_event(&mut self, event: &AgentEvent) {
        match event {
            AgentEvent::Started { standing, .. } => match standing {
                edge_agent::machine::Standing::Full => self.booted += 1,
                edge_agent::machine::Standing::Restricted => self.restricted += 1,
            },
            AgentEvent::Granted { origin, .. } => match origin {
                SessionOrigin::Activation => self.activations += 1,
                SessionOrigin::Rekey => self.rekeys += 1,
                SessionOrigin::Resume => self.resumes += 1,
            },
            AgentEvent::Acknowledged { status, .. } => {
                self.heartbeats_acknowledged += u64::from(is_in_log(*status))
            }
            AgentEvent::Hinted { reason, .. } => *self.refusals.entry(reason.to_string()).or_default() += 1,
            AgentEvent::ActivationRefused { .. } => self.activations_refused += 1,
            AgentEvent::CodeNeeded => self.codes_needed += 1,
            AgentEvent::TamperReported => self.tamper_reports += 1,
            AgentEvent::DirectiveObeyed { .. } => self.directives_obeyed += 1,
            _ => {}
        }
    }
}
