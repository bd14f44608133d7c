//! The wire messages between devices and the cluster, for both ends. `docs/internals/protocol.md` specifies the bytes.
//!
//! In identifiers, `seal` means authenticated encryption, and `open` means decryption with verification.
//!
//! ```text
//!   hello ──▶ ticket                                    unencrypted, stateless
//!   activation ──▶ answer     HPKE (PSK) + ECDSA        Received → Ticketed → Gated → Verified
//!   resume ──▶ answer         symmetric ratchet         Received → Ticketed → Verified
//!   signed request            an activation or a resume, with the signature of a hardware key
//!   heartbeat ──▶ verdict     a key per device, epoch and direction
//!   tamper report             a key of the lot
//!   anything ──▶ refusal      unencrypted: affects only the sender's backoff
//! ```

pub mod activation;
pub mod answer;
mod cipher;
pub mod header;
pub mod heartbeat;
pub mod receive;
pub mod refusal;
mod restore_notice;
pub mod resume;
pub mod session;
pub mod signed_request;
mod status;
pub mod storage_report;
pub mod tamper;
pub mod ticket;
pub mod time_request;
mod update_report;
pub mod verdict;

pub use activation::{ActivationBody, ExporterSecret, PreparedActivation, seal_activation};
pub use answer::{
    Answer, GrantBody, open_activation_answer, open_resume_answer, seal_activation_answer, seal_resume_answer,
};
pub use header::{Header, MessageKind, PROTOCOL_VERSION, Pins, SuiteSet};
pub use heartbeat::{RequestDigest, content_digest};
pub use receive::{GatedActivation, ReceivedActivation, TicketedActivation, VerifiedActivation};
pub use refusal::Refusal;
pub use restore_notice::RestoreNotice;
pub use resume::{ReceivedResume, ResumeBody, TicketedResume, VerifiedResume, seal_resume};
pub use session::{ResumptionSecret, SessionKeys, after_activation, after_resume};
pub use status::DeviceStatus;
pub use tamper::TamperReport;
pub use ticket::{Ticket, TicketError};
pub use update_report::UpdateReport;
pub use verdict::{Directive, HeartbeatStatus, UnknownDirective, VerdictBody, VerdictTrailer};

use events::reader::LengthError;

/// An error from parsing or decrypting a message. There are deliberately few variants: see [`EnvelopeError::reason`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    #[error("the message is malformed")]
    Malformed,
    #[error("the message is not authentic")]
    NotAuthentic,
    #[error("none of the offered cipher suites is allowed")]
    Downgrade,
    #[error(transparent)]
    Ticket(#[from] TicketError),
}

impl From<LengthError> for EnvelopeError {
    fn from(_: LengthError) -> Self {
        EnvelopeError::Malformed
    }
}

impl EnvelopeError {
    /// The reason code that the node counts and returns to the sender.
    #[must_use]
    pub const fn reason(self) -> events::vocabulary::rejection::RejectionReason {
        use events::vocabulary::rejection::RejectionReason as Reason;
        match self {
            EnvelopeError::Malformed => Reason::Malformed,
            EnvelopeError::NotAuthentic => Reason::NotAuthentic,
            EnvelopeError::Downgrade => Reason::Downgrade,
            EnvelopeError::Ticket(_) => Reason::TicketRefused,
        }
    }
}
