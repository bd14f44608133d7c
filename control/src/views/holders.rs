//! The terminals that use one identity.

use crate::output::joined;
use events::vocabulary::shared::Factor;
use projector::view::HolderView;

/// Describes the challenge issued to one of the terminals that share an identity, and its result.
#[must_use]
pub fn proof_of(holder: &HolderView) -> Option<String> {
    let names = |factors: &[Factor]| joined(factors, ", ");
    let missing: Vec<Factor> =
        holder.asked.iter().copied().filter(|factor| !holder.proven.contains(factor)).collect();
    match (holder.answers, holder.proven.is_empty(), missing.is_empty()) {
        (false, true, _) => Some("its software does not support challenges".to_owned()),
        (_, true, true) => None,
        (_, true, false) => Some(format!("is asked to prove {}", names(&missing))),
        (_, false, true) => Some(format!("has proven {}", names(&holder.proven))),
        (_, false, false) => Some(format!("has proven {}, not {}", names(&holder.proven), names(&missing))),
    }
}
