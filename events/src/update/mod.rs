//! Software update: what is offered, to whom, and how a terminal asks for it.
//!
//! ```text
//!   offer.rs     what the update key signs: version, floor, artifact; verified before anything of it is believed
//!   scope.rs     which lots it is for
//!   request.rs   a terminal asks a node for the offer of its lot: unsealed, since a terminal without a key asks too
//!   cohort.rs    where a terminal stands in a rollout that goes out in phases
//!   window.rs    when terminals may install
//!   text.rs      an offer in a file: bytes, or the text that people carry
//!   result.rs    why an offer is refused, why an update failed, and how a heartbeat says so
//! ```
//!
//! An offer is public. Its signature, its floor and its end protect it. Nodes send it in phases, but terminals do not
//! rely on that.

mod cohort;
mod offer;
mod request;
mod result;
mod scope;
mod text;
mod window;

pub use cohort::{PERMILLE, cohort};
pub use offer::{Offer, OfferError, SignedOffer, UpdateKey};
pub use request::{
    ANSWER_BYTES_MAX, REPORT_ACKNOWLEDGEMENT, REQUEST_BYTES, TerminalPlan, UpdateAnswer, UpdateRequest,
};
pub use result::{CANNOT_DOWNLOAD, DOWNLOAD_WORKS, UpdateFailure, UpdateRefusal, failure_in, with_failure};
pub use scope::UpdateScope;
pub use text::{OFFER_TEXT_FIRST_LINE, OFFER_TEXT_LABEL, offer_in_file};
pub use window::minutes_until_open;
