//! Publishes trust bundles, and reports which terminals have followed.

use crate::api::ApiState;
use crate::api::devices::listing::LOOKED_AT_MAX;
use crate::api::http::extract::{QueryParams, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit};
use axum::Json;
use events::ids::Slot;
use events::keyring::Keyring;
use events::vocabulary::TrustBundlePublished;
use nodes_api::{
    Base64, Done, OutdatedQuery, OutdatedTerminal, OutdatedTerminals, PublishBundle, PublishedBundle,
    RefusalCode, TrustStatus,
};
use projector::view::TerminalTrust;
use projector::{DeviceView, FrozenState, KeyRotation, Projector, RegionTerminals};
use protocol::trust_bundle::{BundleError, SignedBundle, TrustBundle};
use std::collections::BTreeMap;

const PAGE_MAX: usize = 1_000;
/// Terminals never accept a lower version, so a mistyped one must not use up the rest.
const VERSION_STEP_MAX: u16 = 1_000;

const SIGN_AGAIN: &str =
    "fetch the published bundle with `muster keys bundle show --out FILE`, and sign again with that --out";

/// Counts on a copy of the state, to avoid blocking the projector.
async fn count<T: Send + 'static>(
    state: &ApiState,
    counter: impl FnOnce(&FrozenState) -> T + Send + 'static,
) -> Result<T, Refused> {
    let frozen = state.read(Projector::freeze);
    let counted = tokio::task::spawn_blocking(move || counter(&frozen)).await;
    counted.map_err(|error| Refused::new(RefusalCode::Unavailable, error.to_string(), "try another node"))
}

fn published(state: &ApiState) -> (KeyRotation, Option<SignedBundle>) {
    let logged = state.read(|projector| projector.key_rotation().clone());
    let bundle = SignedBundle::parse(&logged.bundle).ok();
    (logged, bundle)
}

pub(in crate::api) async fn status(state: ApiState) -> ApiResult<TrustStatus> {
    let (KeyRotation { key_sets, ticket_keys, bundle: bytes, .. }, bundle) = published(&state);
    let rate = state.deps.config.limits.logins_per_second.unwrap_or(events::spread::LOGINS_PER_SECOND);
    let spread =
        events::spread::spread_millis(state.read(|projector| projector.counts().burned).into(), rate);
    let (terminals, never_seen) = count(&state, move |frozen| frozen.trust_counts(spread)).await?;
    let bundle = bundle.as_ref().map(SignedBundle::contents).map(|it| PublishedBundle {
        version: it.version,
        key_set: it.key_set(),
        revoked_through: it.revoked_through,
        signed: Base64(bytes),
    });
    Ok(Json(TrustStatus { key_sets, ticket_keys, bundle, terminals, never_seen }))
}

pub(in crate::api) async fn outdated(
    state: ApiState,
    QueryParams(query): QueryParams<OutdatedQuery>,
) -> ApiResult<OutdatedTerminals> {
    let (logged, bundle) = published(&state);
    let bundle = bundle.as_ref().map(SignedBundle::contents);
    let mut slots = query.from.unwrap_or(0)..state.read(|projector| projector.counts().burned);
    let mut devices = Vec::new();
    while !slots.is_empty() && devices.len() < PAGE_MAX {
        state.read(|projector| {
            let part = slots.by_ref().take(LOOKED_AT_MAX).filter_map(|slot| projector.device(Slot(slot)));
            devices.extend(
                part.filter_map(|device| if_outdated(&device, logged.key_sets.active, bundle))
                    .filter(|terminal| terminal.would_be_cut_off || !query.cut_off)
                    .take(PAGE_MAX - devices.len()),
            );
        });
        tokio::task::yield_now().await;
    }
    Ok(Json(OutdatedTerminals { devices, next: slots.next() }))
}

fn if_outdated(
    device: &DeviceView<'_>,
    active: u32,
    bundle: Option<&TrustBundle>,
) -> Option<OutdatedTerminal> {
    let TerminalTrust { key_set, bundle_version } = device.trust()?;
    let last_heard = Some(device.last_heard()).filter(|at| at.as_millis() > 0);
    let lacks_bundle = bundle.is_some_and(|bundle| match bundle_version {
        Some(version) => version != bundle.version,
        None => !bundle.endpoints.is_empty() || !bundle.authorities.is_empty(),
    });
    (key_set < active || lacks_bundle).then(|| OutdatedTerminal {
        device: device.id(),
        key_set,
        bundle_version,
        firmware: last_heard.map(|_| device.firmware()),
        last_heard,
        would_be_cut_off: bundle_version.is_none()
            || bundle.is_none_or(|bundle| bundle.key_set().max(key_set) < active),
    })
}

pub(in crate::api) async fn publish(
    state: ApiState,
    Write { body, caller, key, .. }: Write<PublishBundle>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let signed = SignedBundle::parse(&body.bundle.0).map_err(refused)?;
    let ((logged, current), keyring) = (published(&state), state.deps.keyring.current());
    if current.as_ref() != Some(&signed) {
        let shares_signer =
            |current: &SignedBundle| current.signers().iter().any(|key| signed.signers().contains(key));
        let current = current.filter(|current| !body.new_signers || shares_signer(current));
        let signers = current.as_ref().unwrap_or(&signed).signers();
        let bundle = signed
            .accept(signers, keyring.cluster, current.as_ref().map(SignedBundle::contents))
            .map_err(refused)?;
        check_keys(bundle, &keyring, &logged)?;
        if !body.new_signers && !signers.iter().all(|key| signed.signers().contains(key)) {
            return Err(mistake(
                "a signer of the published bundle has not signed this one",
                "sign with every key; if no terminal lists only the missing one, pass --new-signers",
            ));
        }
        if bundle.version.saturating_sub(logged.bundle_version) > VERSION_STEP_MAX {
            return Err(mistake(format!("the version may rise by at most {VERSION_STEP_MAX}"), SIGN_AGAIN));
        }
        check_regions(
            bundle,
            current
                .as_ref()
                .map(SignedBundle::contents)
                .filter(|_| !(body.no_endpoints && bundle.endpoints.is_empty())),
            &count(&state, FrozenState::terminals_by_region).await?,
        )?;
    }
    let event = TrustBundlePublished {
        bundle_version: signed.contents().version,
        previous_version: logged.bundle_version,
        bundle: signed.as_bytes().to_vec(),
        by,
        reason,
    };
    let mut done = commit(&state, key, event.into()).await?;
    if !done.duplicate && signed.contents().version <= logged.bundle_version {
        done.warning = Some(format!(
            "terminals that still list the earlier signer will ignore this bundle; to reach them, sign a version above {}",
            logged.bundle_version
        ));
    }
    Ok(done)
}

fn refused(error: BundleError) -> Refused {
    let advice = match error {
        BundleError::UnknownSigner => {
            "it shares no signer with the published bundle; if terminals list its signer, pass --new-signers"
        }
        BundleError::NotNewer { .. } | BundleError::LiftsRevocation(_) => SIGN_AGAIN,
        _ => "sign it again with `muster keys bundle sign`",
    };
    mistake(error.to_string(), advice)
}

/// Terminals that accepted other keys than the cluster's would be stranded.
fn check_keys(bundle: &TrustBundle, keyring: &Keyring, logged: &KeyRotation) -> Result<(), Refused> {
    let (own, keys, stolen) = (keyring.public(), &bundle.keys, logged.key_sets.stolen_through);
    let is_active = (own.cluster_key, own.license_key, own.checkpoint_key)
        == (keys.cluster_key, keys.license_key, keys.checkpoint_key);
    let (cause, advice) = if !is_active || bundle.key_set() != logged.key_sets.active {
        (
            format!("the bundle's key set {} is not the cluster's active one", bundle.key_set()),
            "install the promoted keyring on every node, and sign the output of `muster keys public`",
        )
    } else if u32::from(bundle.revoked_through) < stolen {
        (format!("key set {stolen} is stolen, but the bundle does not revoke it"), "sign it with --revoke")
    } else {
        return Ok(());
    };
    Err(mistake(cause, advice))
}

/// Terminals of a misspelled region would report the version, and keep their old URLs.
fn check_regions(
    bundle: &TrustBundle,
    current: Option<&TrustBundle>,
    in_use: &BTreeMap<String, RegionTerminals>,
) -> Result<(), Refused> {
    let is_dropped = |region: &&String| {
        !region.is_empty()
            && bundle.endpoints_of(region).is_none()
            && current.is_some_and(|it| it.endpoints_of(region).is_some())
    };
    if let Some(region) = in_use.keys().find(is_dropped) {
        let cause = format!(
            "the bundle has no URLs for region `{region}`, whose terminals would return to those of their firmware"
        );
        return Err(mistake(
            cause,
            "sign it with the terminals.toml of every region; if all firmware has working URLs, pass --no-endpoints to both `sign` and `publish`",
        ));
    }
    let unused = bundle.endpoints.iter().find(|it| !in_use.contains_key(&it.region));
    match unused.zip(in_use.keys().find(|region| !region.is_empty() && bundle.endpoints_of(region).is_none()))
    {
        Some((unused, omitted)) => Err(mistake(
            format!(
                "the bundle has URLs for region `{}`, which has no terminals, but none for `{omitted}`",
                unused.region
            ),
            "sign it with the terminals.toml of every region",
        )),
        None => Ok(()),
    }
}

fn mistake(cause: impl Into<String>, advice: &str) -> Refused {
    Refused::new(RefusalCode::Malformed, cause, advice)
}
