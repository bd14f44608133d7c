//! The environment variables that describe an offer to a hook. Their names are stable.

use data_encoding::HEXLOWER;
use protocol::update::Offer;

/// `running` is the running firmware version.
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
        // An offer's URLs contain no spaces.
        ("MUSTER_UPDATE_URLS", offer.urls.join(" ")),
    ]
}
