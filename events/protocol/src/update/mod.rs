//! Software updates: signed offers, their targets, and how a terminal requests one.
//!
//! ```text
//!   offer.rs     the signed offer: version, floor, artifact; verified before any field is trusted
//!   scope.rs     the lots that an offer targets
//!   request.rs   a terminal's request for its lot's offer; unencrypted, so that terminals without a key can send it
//!   cohort.rs    a terminal's cohort in a phased rollout
//!   window.rs    when terminals may install
//!   text.rs      offer files, in binary or text form
//!   result.rs    why an offer is refused or an update failed, and how a heartbeat reports the failure
//! ```
//!
//! An offer is public. It is protected by its signature, its version floor and its expiry. Nodes release it in phases,
//! but terminals do not rely on that.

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
