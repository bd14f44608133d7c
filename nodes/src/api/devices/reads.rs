//! List and detail endpoints, served from this node's state. Reading blocks the projector, so a page examines a bounded
//! number of items, however few of them match.

use super::listing::{LOOKED_AT_MAX, ListedPage, Listing, Of};
use crate::api::ApiState;
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{Id, QueryParams};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::http::unknown_names::{self, of_empty_page};
use axum::Json;
use events::ids::{DeviceId, LotId, Slot};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use nodes_api::{
    Cursor, DeviceDetail, DeviceHistory, DeviceOrder, DevicePage, DeviceQuery, FlagPage, FlagQuery,
    HardwareKeyFilter, LicenseOrder, LicensePage, LicenseQuery, LotPage, OperationPage, OperationQuery,
    PageQuery, SourcePage,
};
use projector::names::{same, unknown};
use projector::view::{Charts, FlagSubject, LicenseView, OperationView, PLAYS, ServiceReason, StationView};
use projector::{Command, DeviceView, Flag, Projector};
use std::collections::BTreeMap;

/// The number of devices examined per read of the projector, when only their rows (the state that heartbeats update)
/// are needed.
const ROWS_AT_ONCE: u32 = 16_384;
/// The number of commands in a device's detail view. The operations list has them all.
const OPERATIONS_SHOWN: usize = 100;
const NOBODY_IS_RETIRED: &str =
    "this version does not retire devices; `muster license list --cancelled` shows the customers who left";

pub(in crate::api) async fn devices(
    state: ApiState,
    QueryParams(query): QueryParams<DeviceQuery>,
) -> ApiResult<DevicePage> {
    let DeviceQuery { legitimacy, lot, source, license, silent, region, .. } = &query;
    let DeviceQuery {
        label,
        reference,
        firmware,
        firmware_below,
        may_play,
        changed_since,
        order,
        descending,
        ..
    } = &query;
    // With `None`, a cursor stays valid between nodes of 0.5.0 and newer ones.
    let name = format!("devices {legitimacy:?} {lot:?} {source:?} None {license:?} {silent:?} {region:?}");
    let later = (label, reference, firmware, firmware_below, may_play, changed_since, order, descending);
    let name =
        name + &if_given(later) + &query.activation_lost.map(|it| format!(" {it}")).unwrap_or_default();
    let name = name + &if_given(query.hardware_key) + &if_given(&query.ids) + &if_given(&query.rule);
    let ids = query.ids.as_deref().map(device_ids).transpose()?;
    let reason = query.reason.as_deref().map(str::parse::<ServiceReason>).transpose();
    let reason = reason.map_err(|expected| Refused::malformed(format!("query: `reason`: {expected}")))?;
    if reason == Some(ServiceReason::HardwareKey) {
        return Err(Refused::malformed(
            "query: `reason`: only the terminal knows that its chip has failed; filter by `hardware_key` \
             with `refused` instead",
        ));
    }
    let ask = PageRequest::ordered(&state, name + &if_given(reason), query.after.as_ref(), query.limit)?;
    let changed_at: Of<_> = |projector, slot| projector.device(Slot(slot))?.changed_at();
    let key: Option<Of<u64>> = match order {
        None | Some(DeviceOrder::Imported) => None,
        Some(DeviceOrder::Changed) => {
            Some(|projector, slot| millis(projector.device(Slot(slot)).and_then(|it| it.changed_at())))
        }
        Some(DeviceOrder::LastHeard) => {
            Some(|projector, slot| millis(projector.device(Slot(slot)).map(|it| it.last_heard())))
        }
        Some(DeviceOrder::Firmware) => {
            Some(|projector, slot| projector.device(Slot(slot)).map_or(0, |it| it.firmware().into()))
        }
    };
    let listing = state.read(|projector| {
        let among = match (label, reference) {
            (Some(label), _) => Some(projector.devices_with_label(label).map(u32::from).collect()),
            (None, Some(reference)) => {
                Some(projector.licenses_with_reference(reference).map(|(_, slot)| slot.0).collect())
            }
            (None, None) => ids
                .as_ref()
                .map(|ids| ids.iter().filter_map(|id| projector.slot_of(id)).map(u32::from).collect()),
        };
        let (stamp, count, descending) =
            (projector.stamp(), projector.counts().burned, *descending == Some(true));
        Listing { ask, stamp, count, among, key, descending, changed_since: *changed_since, changed_at }
    });
    let matches = |projector: &Projector, device: &DeviceView<'_>| {
        wanted(projector, &query, device) && (reason.is_none() || device.service().reason == reason)
    };
    let total = match query.with_total {
        Some(true) if label.is_some() || ids.is_some() || changed_since.is_some() => {
            return Err(Refused::malformed(
                "query: `with_total` cannot be combined with `label`, `ids` or `changed_since`",
            ));
        }
        Some(true) => Some(count_devices(&state, matches).await),
        Some(false) | None => None,
    };
    let device = |projector: &Projector, slot| {
        projector
            .device(Slot(slot))
            .filter(|it| matches(projector, it))
            .map(|it| it.summary())
            .filter(|it| ids.as_ref().is_none_or(|ids| ids.contains(&it.device)))
    };
    let ListedPage { items: devices, next, as_of } = listing.page(&state, device).await;
    let unknown_reference = unknown_reference(&state, reference.as_deref(), (&devices, &query.after)).await;
    let warning = of_empty_page(&state, (&devices, &query.after), |projector| {
        let is_unknown = |label: &&String| projector.devices_with_label(label).next().is_none();
        [
            lot.and_then(|lot| projector.unknown_name(&FlagSubject::Lot(lot))),
            source.as_ref().and_then(|source| projector.unknown_source(source)),
            region.as_ref().and_then(|region| unknown_names::region(&state, projector, region)),
            label.as_ref().filter(is_unknown).and_then(|label| unknown("label", label, [])),
            unknown_reference,
            query.rule.as_ref().and_then(|rule| projector.unknown_rule(rule)),
            (*legitimacy == Some(Legitimacy::Retired)).then(|| NOBODY_IS_RETIRED.to_owned()),
        ]
    });
    Ok(Json(DevicePage { devices, total, next, as_of, warning }))
}

/// Counts in parts, so that a large fleet does not keep the node from applying entries.
async fn count_devices(state: &ApiState, matches: impl Fn(&Projector, &DeviceView<'_>) -> bool) -> u32 {
    const PART: u32 = 10_000;
    let fleet = state.read(|projector| projector.counts().burned);
    let mut total = 0;
    for first in (0..fleet).step_by(PART as usize) {
        total += state.read(|projector| {
            let devices = (first..first.saturating_add(PART)).filter_map(|slot| projector.device(Slot(slot)));
            devices.map(|device| u32::from(matches(projector, &device))).sum::<u32>()
        });
        tokio::task::yield_now().await;
    }
    total
}

fn device_ids(list: &str) -> Result<Vec<DeviceId>, Refused> {
    let ids = list.split(',').map(|id| id.trim().parse::<DeviceId>());
    ids.collect::<Result<_, _>>().map_err(|error| Refused::malformed(format!("query: `ids`: {error}")))
}

/// Formats newer filters for a cursor's query name. If none is set, cursors stay compatible with the last release.
fn if_given(conditions: impl std::fmt::Debug) -> String {
    Some(format!(" {conditions:?}")).filter(|text| text.contains("Some")).unwrap_or_default()
}

fn millis(time: Option<Timestamp>) -> u64 {
    time.map_or(0, Timestamp::as_millis)
}

async fn unknown_reference<T>(
    state: &ApiState,
    reference: Option<&str>,
    (items, after): (&[T], &Option<Cursor>),
) -> Option<String> {
    unknown_names::reference(state, reference.filter(|_| items.is_empty() && after.is_none())?).await
}

fn wanted(projector: &Projector, query: &DeviceQuery, device: &DeviceView<'_>) -> bool {
    let license = || Some(projector.license(&device.license()?)?.state);
    query.legitimacy.is_none_or(|wanted| device.legitimacy() == wanted)
        && query.lot.is_none_or(|wanted| device.lot() == wanted)
        && query
            .source
            .as_ref()
            .is_none_or(|wanted| device.source().is_some_and(|source| source.is_meant_by(wanted)))
        && query.rule.as_ref().is_none_or(|wanted| {
            device.flags().any(|flag| flag.cleared.is_none() && same(flag.rule(), wanted))
        })
        && query.license.is_none_or(|wanted| license() == Some(wanted))
        && query.activation_lost.is_none_or(|wanted| device.has_lost_activation() == wanted)
        && query.silent.is_none_or(|wanted| device.is_silent() == wanted)
        && query.region.as_ref().is_none_or(|wanted| device.region() == Some(wanted.as_str()))
        && query
            .reference
            .as_ref()
            .is_none_or(|wanted| device.reference().is_some_and(|own| same(own, wanted)))
        && query.firmware.is_none_or(|wanted| device.firmware() == wanted)
        && query
            .firmware_below
            .is_none_or(|limit| device.last_heard() != Timestamp::ZERO && device.firmware() < limit)
        && query.may_play.is_none_or(|wanted| device.service().may_play == wanted)
        && query.hardware_key.is_none_or(|wanted| match (wanted, device.hardware_key()) {
            (wanted, None) => wanted == HardwareKeyFilter::None,
            (HardwareKeyFilter::None, Some(_)) => false,
            (HardwareKeyFilter::Proven, Some(key)) => !key.bound && !device.needs_new_key_proof(),
            (HardwareKeyFilter::Bound, Some(key)) => key.bound,
            (HardwareKeyFilter::Refused, Some(key)) => {
                key.refused.is_some_and(|refused| !refused.heard_since)
            }
        })
}

pub(in crate::api) async fn device(state: ApiState, Id(id): Id<DeviceId>) -> ApiResult<DeviceDetail> {
    let detail = state.read(|projector| {
        let view = projector.device(projector.slot_of(&id)?)?;
        let latest = projector.operations_of(&id).rev().take(OPERATIONS_SHOWN);
        let mut operations: Vec<OperationView> = latest.map(Into::into).collect();
        operations.reverse();
        Some(DeviceDetail {
            summary: view.summary(),
            license: view.license().and_then(|license| projector.license(&license)),
            flags: view.flags().map(Into::into).collect(),
            operations,
            explanation: Some(view.explain()),
            cases: projector.cases_of(&FlagSubject::Device(id)),
            ladders: projector.ladders_of(&FlagSubject::Device(id)),
        })
    });
    detail.map(Json).ok_or_else(|| Refused::not_found(id))
}

pub(in crate::api) async fn story(state: ApiState, Id(id): Id<DeviceId>) -> ApiResult<DeviceHistory> {
    let story = state.read(|projector| {
        let view = projector.device(projector.slot_of(&id)?)?;
        let (summary, explanation) = (view.summary(), Some(view.explain()));
        let lines = projector.story(&id);
        let subject = FlagSubject::Device(id);
        let (cases, ladders) = (projector.cases_of(&subject), projector.ladders_of(&subject));
        Some(DeviceHistory { summary, lines, explanation, cases, ladders })
    });
    story.map(Json).ok_or_else(|| Refused::not_found(id))
}

pub(in crate::api) async fn flags(
    state: ApiState,
    QueryParams(query): QueryParams<FlagQuery>,
) -> ApiResult<FlagPage> {
    let FlagQuery { open, device, source, since_index, since, rule, .. } = &query;
    // With `None`, a cursor stays valid between nodes of 0.5.0 and newer ones.
    let name = format!("flags {open:?} None {device:?} {source:?} None {since_index:?} {since:?}");
    let ask = PageRequest::new(&state, name + &if_given(rule), query.after.as_ref(), query.limit)?;
    let is_on = |subject: &FlagSubject| match (subject, device, source) {
        (_, None, None) => true,
        (FlagSubject::Device(on), Some(device), _) => on == device,
        (FlagSubject::Source(on), None, Some(source)) => on.is_meant_by(source),
        _ => false,
    };
    let is_wanted = |flag: &Flag| {
        let (index, at) = flag.last_changed();
        open.is_none_or(|open| open == flag.cleared.is_none())
            && since_index.is_none_or(|since| index >= since)
            && since.is_none_or(|since| at >= since)
            && rule.as_ref().is_none_or(|wanted| same(flag.rule(), wanted))
            && is_on(&flag.subject)
    };
    let page = state.read(|projector| {
        let (flags, next) = from_end(&ask, projector.flag_count(), |at| {
            projector
                .flag_numbered(at)
                .filter(|item| is_wanted(item))
                .filter(|flag| !projector.is_in_flag_groups(&flag.id, query.except_groups.as_deref()))
                .cloned()
        });
        let right = flags.iter().filter_map(|flag| Some((flag.id, projector.is_right(flag)?))).collect();
        let flags = flags.iter().map(Into::into).collect();
        FlagPage { flags, right, through: Some(projector.applied()), next, warning: None }
    });
    let warning = of_empty_page(&state, (&page.flags, &query.after), |projector| {
        [
            unknown_names::device(projector, *device),
            source.as_ref().and_then(|source| projector.unknown_source(source)),
            rule.as_ref().and_then(|rule| projector.unknown_rule(rule)),
            unknown_names::expired(projector).filter(|_| *open != Some(true)),
        ]
    });
    Ok(Json(FlagPage { warning, ..page }))
}

pub(in crate::api) async fn operations(
    state: ApiState,
    QueryParams(query): QueryParams<OperationQuery>,
) -> ApiResult<OperationPage> {
    let OperationQuery { open, kind, device, .. } = &query;
    let name = format!("operations {open:?} {kind:?} {device:?}");
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let is_wanted = |operation: &Command| {
        open.is_none_or(|open| open == operation.settled.is_none())
            && kind.is_none_or(|wanted| operation.directive.kind == wanted)
    };
    let (operations, next) = state.read(|projector| match device {
        None => from_end(&ask, projector.operation_count(), |at| {
            projector.operation_numbered(at).filter(|item| is_wanted(item)).cloned()
        }),
        Some(device) => {
            let theirs: Vec<&Command> = projector.operations_of(device).collect();
            let count = u32::try_from(theirs.len()).unwrap_or(u32::MAX);
            from_end(&ask, count, |at| {
                theirs.get(at as usize).copied().filter(|item| is_wanted(item)).cloned()
            })
        }
    });
    let warning = of_empty_page(&state, (&operations, &query.after), |projector| {
        [
            unknown_names::device(projector, *device),
            unknown_names::expired(projector).filter(|_| *open != Some(true)),
        ]
    });
    Ok(Json(OperationPage { operations: operations.iter().map(Into::into).collect(), next, warning }))
}

pub(in crate::api) async fn licenses(
    state: ApiState,
    QueryParams(query): QueryParams<LicenseQuery>,
) -> ApiResult<LicensePage> {
    let LicenseQuery { state: wanted, reseller, device, batch, reference, ends_before, .. } = &query;
    let name = format!("licenses {wanted:?} {reseller:?} {device:?} {batch:?} {reference:?} {ends_before:?}");
    let LicenseQuery { cancelled, changed_since, order, descending, .. } = &query;
    let name = name + &if_given((cancelled, changed_since, order, descending));
    let ask = PageRequest::ordered(&state, name, query.after.as_ref(), query.limit)?;
    let is_wanted = |license: &LicenseView| {
        wanted.is_none_or(|wanted| license.state == wanted)
            && (!license.unassigned || query.include_unassigned != Some(false))
            && reseller.as_ref().is_none_or(|wanted| same(&license.reseller, wanted))
            && batch.is_none_or(|wanted| license.batch == wanted)
            && reference
                .as_ref()
                .is_none_or(|wanted| license.reference.as_ref().is_some_and(|own| same(own, wanted)))
            && ends_before.is_none_or(|end| license.expires != Timestamp::ZERO && license.expires < end)
            && cancelled.is_none_or(|wanted| license.cancellation.is_some() == wanted)
    };
    let key: Option<Of<u64>> = match order {
        None | Some(LicenseOrder::Created) => None,
        Some(LicenseOrder::Changed) => Some(|projector, at| millis(projector.license_changed_at(at))),
        // Zero means no expiry, and wraps around to sort last.
        Some(LicenseOrder::Expires) => {
            Some(|projector, at| projector.license_expires(at).as_millis().wrapping_sub(1))
        }
    };
    let listing = state.read(|projector| {
        let of_device =
            |device| projector.license_number(&projector.device(projector.slot_of(device)?)?.license()?);
        let among = match (device, reference) {
            (Some(device), _) => Some(Vec::from_iter(of_device(device))),
            (None, Some(reference)) => {
                Some(projector.licenses_with_reference(reference).map(|(at, _)| at).collect())
            }
            (None, None) => None,
        };
        let (stamp, count, descending) =
            (projector.stamp(), projector.license_count(), *descending == Some(true));
        let (changed_since, changed_at) = (*changed_since, Projector::license_changed_at);
        Listing { ask, stamp, count, among, key, descending, changed_since, changed_at }
    });
    let ListedPage { items: licenses, next, as_of } =
        listing.page(&state, |projector, at| projector.license_numbered(at).filter(is_wanted)).await;
    let unknown_reference = unknown_reference(&state, reference.as_deref(), (&licenses, &query.after)).await;
    let warning = of_empty_page(&state, (&licenses, &query.after), |projector| {
        [
            unknown_names::device(projector, *device),
            batch.and_then(|batch| projector.unknown_name(&FlagSubject::Batch(batch))),
            reseller.as_ref().and_then(|reseller| projector.unknown_reseller(reseller)),
            unknown_reference,
        ]
    });
    Ok(Json(LicensePage { licenses, next, as_of, warning }))
}

pub(in crate::api) async fn lots(
    state: ApiState,
    QueryParams(query): QueryParams<PageQuery>,
) -> ApiResult<LotPage> {
    let ask = PageRequest::new(&state, "lots".to_owned(), query.after.as_ref(), query.limit)?;
    // Lots are sorted by id and new ones can be inserted anywhere, so the cursor is an id rather than an offset.
    let place = |lot: &LotId| u64::from(u32::from_be_bytes(*lot.as_bytes()));
    Ok(Json(state.read(|projector| {
        let mut rest = projector.lots().filter(|lot| place(&lot.lot) >= ask.from);
        let lots: Vec<_> = rest.by_ref().take(ask.limit).collect();
        let next = rest.next().map(|next| ask.next(place(&next.lot)));
        let is_shown = |station: &StationView| lots.binary_search_by_key(&station.lot, |lot| lot.lot).is_ok();
        let stations = projector.stations().filter(is_shown).collect();
        LotPage { lots, stations, next }
    })))
}

pub(in crate::api) async fn sources(
    state: ApiState,
    QueryParams(query): QueryParams<PageQuery>,
) -> ApiResult<SourcePage> {
    let ask = PageRequest::new(&state, "sources".to_owned(), query.after.as_ref(), query.limit)?;
    let (sources, next) = state
        .read(|projector| page(&ask, ask.numbers().map_while(|at| projector.source_numbered(at)).map(Some)));
    Ok(Json(SourcePage { sources, next }))
}

pub(in crate::api) async fn charts(state: ApiState) -> Json<Charts> {
    let mut charts = state.read(Projector::charts);
    let (banned, mut service, mut from) = (state.read(Projector::banned_devices), BTreeMap::new(), Slot(0));
    while let Some(silent) = state.read(|projector| projector.silent_by_region(from, ROWS_AT_ONCE)) {
        for (region, count) in silent {
            *charts.silent.entry(region).or_default() += count;
        }
        state.read(|projector| projector.count_service(from..from + ROWS_AT_ONCE, &banned, &mut service));
        from += ROWS_AT_ONCE;
        tokio::task::yield_now().await;
    }
    let named = |(reason, count): (Option<ServiceReason>, _)| {
        (reason.map_or(PLAYS, ServiceReason::as_str).to_owned(), count)
    };
    charts.service = service.into_iter().map(named).collect();
    Json(charts)
}

/// Fills a page from `all`, which begins at the requested position; `None` is an item that does not match.
pub(in crate::api) fn page<T>(
    ask: &PageRequest,
    all: impl Iterator<Item = Option<T>>,
) -> (Vec<T>, Option<Cursor>) {
    fill(ask, all, |looked_at| ask.from + looked_at)
}

/// Like [`page`], but backward from the end of an append-only list. A position counts the items below the page, so
/// concurrent appends do not shift it. Position zero, where every listing starts, means the end of the list. `wanted`
/// returns the item with a given number if it matches.
pub(in crate::api) fn from_end<T>(
    ask: &PageRequest,
    count: u32,
    wanted: impl Fn(u32) -> Option<T>,
) -> (Vec<T>, Option<Cursor>) {
    let below = match u32::try_from(ask.from).unwrap_or(u32::MAX) {
        0 => count,
        below => below.min(count),
    };
    let items = (0..below).rev().map(wanted);
    fill(ask, items, |looked_at| u64::from(below).saturating_sub(looked_at))
}

fn fill<T>(
    ask: &PageRequest,
    all: impl Iterator<Item = Option<T>>,
    position: impl Fn(u64) -> u64,
) -> (Vec<T>, Option<Cursor>) {
    let mut items = Vec::new();
    for (looked_at, item) in all.enumerate() {
        if items.len() == ask.limit || looked_at == LOOKED_AT_MAX {
            return (items, Some(ask.next(position(looked_at as u64))));
        }
        items.extend(item);
    }
    (items, None)
}
