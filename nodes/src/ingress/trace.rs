//! Traces one message, from the terminal's span to the reply. Only activations, messages that arrive with a trace
//! context, and resumes of terminals that may not play are traced.
//!
//! ```text
//!   terminal's span ─▶ message ─┬─ admission   parse, decrypt, evaluate
//!                               ├─ proposal    wait for the batch, commit, apply
//!                               └─ verdict     encrypt, publish to the bus
//! ```

use super::context::IngressContext;
use crate::bus::subject::{Sender, UpKind};
use crate::telemetry::trace::continue_from;
use events::ids::Slot;
use events::service::ServiceReason;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::Legitimacy;
use projector::view::CodeState;
use protocol::envelope::Answer;
use tracing::Span;
use tracing::field::{Empty, display};

/// The spans of one traced message.
#[derive(Debug)]
pub struct Trace {
    message: Span,
    proposal: Option<Span>,
    outcome: &'static str,
    reason: Option<String>,
}

impl Trace {
    /// Continues the sender's trace, or starts one.
    #[must_use]
    pub fn begin(traceparent: Option<&str>, kind: UpKind, sender: &Sender) -> Box<Trace> {
        let message = tracing::info_span!(
            parent: None,
            "message",
            kind = kind.as_str(),
            device = Empty,
            lot = Empty,
            outcome = Empty,
            reason = Empty,
            code = Empty,
            otel.status_code = Empty
        );
        match sender {
            Sender::Device(device) => message.record("device", display(device)),
            Sender::Lot(lot) => message.record("lot", display(lot)),
        };
        continue_from(&message, traceparent);
        Box::new(Trace { message, proposal: None, outcome: "handled", reason: None })
    }

    pub fn refused(&mut self, reason: impl ToString) {
        self.outcome = "refused";
        self.reason = Some(reason.to_string());
    }

    /// Records why the terminal may not play, in place of the reason that it was told.
    pub fn no_service(&mut self, cause: ServiceReason) {
        self.reason = Some(cause.to_string());
    }

    /// The terminal gets one reply for all refused codes, but the operator may know more.
    pub fn refused_code(&self, code: CodeState) {
        self.message.record(
            "code",
            match code {
                CodeState::Unknown => "unknown",
                CodeState::Unused => "unused",
                CodeState::Used { .. } => "used",
                CodeState::Void => "void",
            },
        );
    }

    #[must_use]
    pub fn admission(&self) -> Span {
        tracing::info_span!(parent: &self.message, "admission")
    }

    /// From now on the message waits for the log.
    pub fn propose(&mut self) {
        self.outcome = "unanswered";
        self.proposal = Some(tracing::info_span!(parent: &self.message, "proposal"));
    }

    /// The span that covers the wait for the log, which the batch joins.
    #[must_use]
    pub fn proposal(&self) -> Option<&Span> {
        self.proposal.as_ref()
    }

    /// Ends the wait; the answer is being sealed.
    pub fn verdict(&mut self, outcome: &'static str) -> Span {
        self.outcome = outcome;
        self.proposal = None;
        tracing::info_span!(parent: &self.message, "verdict")
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        self.message.record("outcome", self.outcome);
        if let Some(reason) = &self.reason {
            self.message.record("reason", reason.as_str()).record("otel.status_code", "error");
        }
    }
}

impl IngressContext {
    /// Why a terminal may not play, if its answer does not show that: a terminal without service still gets a session,
    /// and a revoked one gets the same refusal as one with a wrong code (protocol.md rule 16).
    pub fn hidden_cause(&self, slot: Slot, answer: &Answer) -> Option<ServiceReason> {
        let service = self.projector.read(|projector| Some(projector.device(slot)?.service()))?;
        let mut reasons = service.reason.into_iter().chain(service.also);
        match answer {
            // The two skipped reasons describe the previous session. A copy is restricted although its device plays.
            Answer::Granted(grant) => reasons
                .find(|reason| !matches!(reason, ServiceReason::Banned | ServiceReason::HardwareChanged))
                .or((grant.legitimacy == Legitimacy::Restricted).then_some(ServiceReason::Restricted)),
            Answer::Refused(RejectionReason::NotLicensed | RejectionReason::CodeRefused) => {
                reasons.find(|reason| matches!(reason, ServiceReason::Stolen | ServiceReason::Revoked))
            }
            Answer::Refused(_) => None,
        }
    }
}
