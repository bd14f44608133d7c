//! Traces one message, from the terminal's span to the reply. Only activations, and messages that arrive with a trace
//! context, are traced, so the others have no overhead.
//!
//! ```text
//!   terminal's span ─▶ message ─┬─ admission   parse, decrypt, evaluate
//!                               ├─ proposal    wait for the batch, commit, apply
//!                               └─ verdict     encrypt, publish to the bus
//! ```

use crate::bus::subject::{Sender, UpKind};
use crate::telemetry::trace::continue_from;
use events::vocabulary::rejection::RejectionReason;
use projector::view::CodeState;
use tracing::Span;
use tracing::field::{Empty, display};

/// The spans of one traced message.
#[derive(Debug)]
pub struct Trace {
    message: Span,
    proposal: Option<Span>,
    outcome: &'static str,
}

impl Trace {
    /// Continues the sender's trace, or starts one.
    #[must_use]
    pub fn begin(traceparent: Option<&str>, kind: UpKind, sender: &Sender) -> Box<Trace> {
        let message = tracing::info_span!(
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
        Box::new(Trace { message, proposal: None, outcome: "handled" })
    }

    pub fn refused(&mut self, reason: RejectionReason) {
        self.outcome = "refused";
        self.message.record("reason", display(reason)).record("otel.status_code", "error");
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
    }
}
