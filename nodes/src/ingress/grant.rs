//! The contents of a granted session, license token included.

use super::context::IngressContext;
use crate::egress::verdict::interval_millis;
use events::identity::key::PublicKey;
use events::ids::{BootId, CodeDigest, DeviceId, Epoch};
use events::license::token::{Claims, KeyThumbprint, issue_with};
use events::time::Timestamp;
use events::vocabulary::challenge::extensions::{KEEPS_LOT_FILE, READS_LICENSE_END};
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::{BundleVersionSeen, Event, LotFileSeen};
use projector::outcome::{Grant, LicenseGrant};
use projector::view::EpochTrust;
use protocol::envelope::GrantBody;
use protocol::envelope::SuiteSet;

/// The part of a cached reply that can become outdated.
#[derive(Clone)]
pub(super) enum AnswerBasis {
    Granted(Epoch),
    /// Refused. Holds the log's decision about this code and this boot.
    Refused(Option<CodeDigest>, BootId, Result<(), RejectionReason>),
}

/// Builds the body of a grant. Given the device's key and key set, it includes a license token, whose signature is a P-384
/// operation. A lease number without its token would make the device believe that it has the token.
pub(super) fn grant_body(
    context: &IngressContext,
    stamp: Timestamp,
    grant: &Grant,
    key: Option<(&PublicKey, u32)>,
    spread_millis: Option<u32>,
    extensions: u32,
) -> GrantBody {
    let lease = grant.license.as_ref().zip(key);
    let token = lease.and_then(|(license, key)| license_token(context, stamp, grant, license, key));
    GrantBody {
        epoch: grant.epoch,
        server_nonce: grant.server_nonce,
        suite: grant.suite,
        generation: grant.generation,
        stamp,
        interval_millis: interval_millis(grant.legitimacy, grant.interval_millis),
        legitimacy: grant.legitimacy,
        lease: token.as_ref().and(grant.license.as_ref()).map_or(0, |license| license.lease),
        license_end: token
            .as_ref()
            .and(grant.license.as_ref())
            .filter(|_| extensions & READS_LICENSE_END != 0)
            .map(|license| license.expires),
        license_token: token,
        spread_millis,
    }
}

fn license_token(
    context: &IngressContext,
    stamp: Timestamp,
    grant: &Grant,
    license: &LicenseGrant,
    (key, key_set): (&PublicKey, u32),
) -> Option<String> {
    let keyring = context.keyring.current();
    // The log may know of a retirement that this keyring lacks.
    let key_set = key_set.max(context.projector.read(|projector| projector.key_rotation().key_sets.oldest));
    let claims = Claims {
        cluster: keyring.cluster,
        device: grant.device,
        license: license.license,
        plan: license.plan.name.clone(),
        entitlements: license.plan.entitlements.clone(),
        issued_at: stamp,
        expires: license.lease_expires,
        confirmation: KeyThumbprint::of(key),
        lease_counter: u64::from(license.lease),
    };
    match issue_with(&*context.engine, &keyring.signing_set(key_set).license, &claims) {
        Ok(token) => Some(token),
        Err(error) => {
            tracing::error!(%error, license = %license.license, "cannot issue a license token");
            None
        }
    }
}

/// The events that precede a request which announces another bundle version or place of its lot file than `known`.
pub(super) fn pins_seen(
    (device, boot): (DeviceId, BootId),
    offered: SuiteSet,
    known: EpochTrust,
) -> Vec<Event> {
    let bundle_version = offered.pins().bundle_version;
    let bundle = (bundle_version != known.bundle_version)
        .then(|| BundleVersionSeen { device, boot, bundle_version }.into());
    let is_kept = offered.extensions() & KEEPS_LOT_FILE != 0;
    let lot_file = (is_kept != known.keeps_lot_file).then(|| LotFileSeen { device, boot, is_kept }.into());
    bundle.into_iter().chain(lot_file).collect()
}
