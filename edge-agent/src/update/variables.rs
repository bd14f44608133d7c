//! What a hook is told about an offer. The names never change.

use data_encoding::HEXLOWER;
use events::update::Offer;

/// `running` is the version that runs.
#[must_use]
pub fn offer_variables(offer: &Offer, running: u32) -> Vec<(&'static str, String)> {
    vec![
        ("MUSTER_UPDATE_KIND", offer.kind.clone()),
        ("MUSTER_UPDATE_FIRMWARE", offer.firmware.to_string()),
        ("MUSTER_UPDATE_RUNNING", running.to_string()),
        ("MUSTER_UPDATE_ROLLOUT", offer.rollout.to_string()),
        ("MUSTER_UPDATE_SIZE", offer.size.to_string()),
        ("MUSTER_UPDATE_SHA384", HEXLOWER.encode(&offer.digest)),
        ("MUSTER_UPDATE_URL", offer.urls.first().cloned().unwrap_or_default()),
        // A URL of an offer has no blank.
        ("MUSTER_UPDATE_URLS", offer.urls.join(" ")),
    ]
}
