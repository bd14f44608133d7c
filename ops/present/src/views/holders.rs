//! The terminals that use one identity.

use crate::output::joined;
use events::vocabulary::shared::Factor;
use projector::view::HolderView;

/// Describes where a terminal has played.
#[must_use]
pub fn location_of(holder: &HolderView) -> String {
    let Some((is_home, network)) = holder.at_home.zip(holder.network) else {
        return "location unknown".to_owned();
    };
    let facts = [
        Some(format!("network {network}")),
        holder.asn.map(|asn| format!("AS{asn}")),
        holder.country.clone(),
    ];
    let facts = Vec::from_iter(facts.into_iter().flatten()).join(", ");
    format!("{} ({facts})", if is_home { "at a home" } else { "at no home" })
}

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
