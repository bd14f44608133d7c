//! Imports a manifest: verifies the factory's and the station's signatures, decrypts it with the import key, and
//! proposes the units in batches. Units that are already in the log are left unchanged, so an import is safe to retry
//! (protocol.md rule 22).

use super::factory::{factory_key, lot_created, station_certified};
use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::append;
use axum::Json;
use events::identity::key::PublicKey;
use events::identity::manifest::{EntryBody, Manifest, ManifestError, OpenEntries, OpenedManifest};
use events::ids::{DeviceId, Epoch, LogIndex};
use events::keyring::Purpose;
use events::keyring::rotation::KeyList;
use events::vocabulary::{DeviceProvisioned, Event, HardwareKeyProvisioned};
use nodes_api::{ImportManifest, ImportReport, RefusalCode, RefusedUnit};
use platform::crypto_engine::node_engine;
use platform::entropy::EntropyRng;
use projector::Outcome;

/// Devices per batch, far below the maximum batch size.
const DEVICES_PER_BATCH: usize = 1_000;

pub(in crate::api) async fn manifest(
    state: ApiState,
    Write { body: import, large, .. }: Write<ImportManifest>,
) -> ApiResult<ImportReport> {
    let factory = factory_key(&state, &import.factory_key)?;
    let opening = state.clone();
    let open = move || open(&opening, &import.manifest.0, &factory);
    let (opened, warning) = match large {
        Some(place) => place.work(open).await??,
        None => open()?,
    };

    if opened.entries.iter().any(|entry| entry.hardware_key.is_some()) {
        crate::api::http::freshness::require_current(&state).await?;
    }

    let mut report = ImportReport {
        lot: opened.declaration.lot(),
        station: opened.station.station(),
        imported: 0,
        duplicate: 0,
        refused: Vec::new(),
        warning,
    };
    let mut index = announce(&state, &opened).await?;
    for some in opened.entries.chunks(DEVICES_PER_BATCH) {
        let mut events: Vec<Event> = some.iter().map(|entry| provisioned(&state, entry).into()).collect();
        events.extend(some.iter().filter_map(binding));
        let outcomes = append(&state, &events).await?;
        for (entry, outcome) in some.iter().zip(&outcomes.events) {
            count(&mut report, entry, outcome);
        }
        index = outcomes.index;
    }
    state.caught_up(index).await;
    let warnings = Vec::from_iter(report.warning.take().into_iter().chain(reused_numbers(&state, &opened)));
    report.warning = (!warnings.is_empty()).then(|| warnings.join(". Also, "));
    tracing::info!(
        lot = %report.lot,
        station = %report.station,
        imported = report.imported,
        duplicate = report.duplicate,
        refused = report.refused.len(),
        "imported a manifest"
    );
    Ok(Json(report))
}

/// Warns of units whose numbers another device had first. Only the factory knows whether it has restored the station.
fn reused_numbers(state: &ApiState, opened: &OpenedManifest) -> Option<String> {
    let devices = Vec::from_iter(opened.entries.iter().map(|entry| (entry.unit, entry.device())));
    let (station, units) = (opened.station.station(), devices.len());
    let reused = state.read(|projector| {
        let is_reused = |(unit, device): &&(u32, DeviceId)| {
            projector
                .slot_of_unit(station, *unit)
                .is_some_and(|first| Some(first) != projector.slot_of(device))
        };
        devices.iter().filter(is_reused).count()
    });
    (reused > 0).then(|| {
        format!(
            "{station} has used unit numbers again ({reused} of {units} in this manifest). That is expected if it was \
             restored from a backup; otherwise, its key is in use elsewhere (docs/terminals/factory.md)"
        )
    })
}

/// Decrypts all units or none, and warns of a stolen import key. Blocking: each unit costs a P-384 operation.
fn open(
    state: &ApiState,
    bytes: &[u8],
    factory: &PublicKey,
) -> Result<(OpenedManifest, Option<String>), Refused> {
    let keyring = state.deps.keyring.current();
    let keys = keyring.progress(KeyList::Import);
    let malformed = |error| refusal(&error, keys.newest);
    let manifest = Manifest::parse(bytes).map_err(malformed)?;
    let warning = manifest.oldest_import_key().filter(|key| *key <= keys.stolen_through).map(|key| {
format!("the manifest uses the stolen import key {key}, so a thief who obtains it can read its pre-shared \
             keys; keep it private, and run `muster station equip` with the current cluster file") });
    let verified = manifest.verify(factory).map_err(malformed)?;
    let threads = state.deps.config.limits.activations_parallel;
    let open_all = |sealed: &[Vec<u8>], open: &OpenEntries<'_>| open_on_threads(threads, sealed, open);
    Ok((verified.open_with(&node_engine(), &keyring, open_all).map_err(malformed)?, warning))
}

fn refusal(error: &ManifestError, newest_key: u32) -> Refused {
    let why = format!("`manifest`: {error}");
    let ManifestError::ImportKey(key) = *error else { return Refused::malformed(why) };
    let what_to_do = if key > newest_key {
        "give every node the current keyring"
    } else {
        "the key was retired: copy it back from an earlier keyring (docs/terminals/factory.md), and run \
         `muster station equip` with the current cluster file"
    };
    Refused::new(RefusalCode::Malformed, why, what_to_do)
}

/// Gives the same result as a single thread: the units in order, or the error for the first invalid one.
fn open_on_threads(
    threads: usize,
    sealed: &[Vec<u8>],
    open: &OpenEntries<'_>,
) -> Result<Vec<EntryBody>, ManifestError> {
    std::thread::scope(|scope| {
        let parts = sealed.chunks(sealed.len().div_ceil(threads).max(1));
        let running: Vec<_> = parts.map(|part| scope.spawn(move || open(part))).collect();
        let mut entries = Vec::with_capacity(sealed.len());
        for thread in running {
            entries.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(entries)
    })
}

/// Registers lot and station, if the log does not know them yet.
async fn announce(state: &ApiState, opened: &OpenedManifest) -> Result<LogIndex, Refused> {
    let lot = lot_created(state, &opened.declaration, &opened.tamper_key);
    let events = [lot.into(), station_certified(&opened.station).into()];
    let outcomes = append(state, &events).await?;
    for outcome in outcomes.events {
        if let Outcome::Declined(decline) = outcome {
            return Err(Refused::declined(decline));
        }
    }
    Ok(outcomes.index)
}

fn binding(entry: &EntryBody) -> Option<Event> {
    Some(HardwareKeyProvisioned { key: entry.hardware_key?, device: entry.device() }.into())
}

fn provisioned(state: &ApiState, entry: &EntryBody) -> DeviceProvisioned {
    let EntryBody {
        lot,
        station,
        unit,
        ref public_key,
        ref pre_shared_key,
        nats_key,
        ref components,
        record,
        burned_at,
        hardware_key: _,
    } = *entry;
    let rng = &mut EntropyRng(state.deps.entropy.as_ref());
    let device = entry.device();
    let secret = pre_shared_key.as_bytes();
    let keyring = &state.deps.keyring.current();
    DeviceProvisioned {
        device,
        lot,
        station,
        unit,
        public_key: public_key.as_bytes().to_vec(),
        pre_shared_key: keyring.wrap(rng, Purpose::PreSharedKey, device.as_bytes(), Epoch::NONE, secret),
        nats_key,
        components: components.clone(),
        record,
        burned_at,
    }
}

fn count(report: &mut ImportReport, entry: &EntryBody, outcome: &Outcome) {
    let mut refuse = |why| report.refused.push(RefusedUnit { unit: entry.unit, device: entry.device(), why });
    match outcome {
        Outcome::Imported { .. } | Outcome::Accepted => report.imported += 1,
        Outcome::Duplicate => report.duplicate += 1,
        Outcome::Declined(decline) => refuse(decline.to_string()),
        other => refuse(format!("unexpected outcome from the log: {other:?}")),
    }
}
