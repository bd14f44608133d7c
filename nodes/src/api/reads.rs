//! Lists and details from this node's fold. Apply waits while the fold is read, so a page looks at a bounded number
//! of items, however few of them match.

use super::ApiState;
use super::cursor::PageRequest;
use super::extract::{Id, QueryParams};
use super::refusal::{Answer, Refused};
use super::shapes::{
    CodePage, Cursor, DeviceDetail, DevicePage, DeviceQuery, FlagPage, FlagQuery, LicensePage, LicenseQuery,
    LotPage, OperationPage, OperationQuery, PageQuery, SourcePage, Story,
};
use super::unknown_names::{self, of_empty_page};
use axum::Json;
use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use events::ids::{DeviceId, LotId};
use events::time::Timestamp;
use projector::names::same;
use projector::view::{Charts, FlagSubject, LicenseView, OperationView, StationView};
use projector::{DeviceView, Flag, Order, Projector};

/// Items that one page looks at, matching or not, in one read of the fold.
const LOOKED_AT_MAX: usize = 4_000;
/// A page of devices or licenses reads the fold at most this often, and apply runs in between. So a rare condition is
/// found among a quarter of a million.
const PARTS_OF_A_PAGE: usize = 64;
/// Devices per read of the fold, where only their rows (what heartbeats touch) are looked at.
const ROWS_AT_ONCE: u32 = 16_384;
/// Orders of one device in its detail; the list of operations has them all.
const OPERATIONS_SHOWN: usize = 100;

/// Devices, narrowed by any conditions, page by page.
#[utoipa::path(get, path = "/v1/devices", tag = "devices", params(DeviceQuery),
    responses((status = 200, body = DevicePage)))]
pub(super) async fn devices(
    state: ApiState,
    QueryParams(query): QueryParams<DeviceQuery>,
) -> Answer<DevicePage> {
    let DeviceQuery { legitimacy, lot, source, flag, license, silent, region, .. } = &query;
    let name =
        format!("devices {legitimacy:?} {lot:?} {source:?} {flag:?} {license:?} {silent:?} {region:?}");
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let part = |fold: &Projector, ask: &PageRequest| {
        let all = ask.numbers().map_while(|slot| fold.device(slot));
        page(ask, all.map(|device| wanted(fold, &query, &device).then(|| device.summary())))
    };
    let (devices, next) = in_parts(&state, ask, part).await;
    let warning = of_empty_page(&state, (&devices, &query.after), |fold| {
        [
            lot.and_then(|lot| fold.unknown_name(&FlagSubject::Lot(lot))),
            source.as_ref().and_then(|source| fold.unknown_source(source)),
            region.as_ref().and_then(|region| unknown_names::region(&state, fold, region)),
        ]
    });
    Ok(Json(DevicePage { devices, next, warning }))
}

/// Fills a page from several reads of the fold, each of which gives a [`page`].
async fn in_parts<T>(
    state: &ApiState,
    mut ask: PageRequest,
    part: impl Fn(&Projector, &PageRequest) -> (Vec<T>, Option<Cursor>),
) -> (Vec<T>, Option<Cursor>) {
    let (mut items, mut next) = (Vec::new(), None);
    for _ in 0..PARTS_OF_A_PAGE {
        let (some, after_them) = state.read(|fold| part(fold, &ask));
        ask.limit -= some.len();
        items.extend(some);
        next = after_them;
        if next.is_none() || ask.limit == 0 {
            break;
        }
        // The page is not full, so nothing was left out.
        ask.from += LOOKED_AT_MAX as u64;
        tokio::task::yield_now().await;
    }
    (items, next)
}

fn wanted(fold: &Projector, query: &DeviceQuery, device: &DeviceView<'_>) -> bool {
    let license = || Some(fold.license(&device.license()?)?.state);
    query.legitimacy.is_none_or(|wanted| device.legitimacy() == wanted)
        && query.lot.is_none_or(|wanted| device.lot() == wanted)
        && query
            .source
            .as_ref()
            .is_none_or(|wanted| device.source().is_some_and(|source| source.is_meant_by(wanted)))
        && query
            .flag
            .is_none_or(|wanted| device.flags().any(|flag| flag.kind == wanted && flag.cleared.is_none()))
        && query.license.is_none_or(|wanted| license() == Some(wanted))
        && query.silent.is_none_or(|wanted| device.is_silent() == wanted)
        && query.region.as_ref().is_none_or(|wanted| device.region() == Some(wanted.as_str()))
}

/// One device as it stands: session, license, flags, its latest orders.
#[utoipa::path(get, path = "/v1/devices/{id}", tag = "devices", params(("id" = DeviceId, Path)),
    responses((status = 200, body = DeviceDetail)))]
pub(super) async fn device(state: ApiState, Id(id): Id<DeviceId>) -> Answer<DeviceDetail> {
    let detail = state.read(|fold| {
        let view = fold.device(fold.slot_of(&id)?)?;
        let latest = fold.operations_of(&id).rev().take(OPERATIONS_SHOWN);
        let mut operations: Vec<OperationView> = latest.map(Into::into).collect();
        operations.reverse();
        Some(DeviceDetail {
            summary: view.summary(),
            license: view.license().and_then(|license| fold.license(&license)),
            flags: view.flags().map(Into::into).collect(),
            operations,
            explanation: Some(view.explain()),
            cases: fold.cases_of(&FlagSubject::Device(id)),
            ladders: fold.ladders_of(&FlagSubject::Device(id)),
        })
    });
    detail.map(Json).ok_or_else(|| Refused::not_found(id))
}

/// What happened to a device: its first and its latest lines.
#[utoipa::path(get, path = "/v1/devices/{id}/story", tag = "devices", params(("id" = DeviceId, Path)),
    responses((status = 200, body = Story)))]
pub(super) async fn story(state: ApiState, Id(id): Id<DeviceId>) -> Answer<Story> {
    let story = state.read(|fold| {
        let view = fold.device(fold.slot_of(&id)?)?;
        let (summary, explanation) = (view.summary(), Some(view.explain()));
        let lines = fold.story(&id);
        let subject = FlagSubject::Device(id);
        let (cases, ladders) = (fold.cases_of(&subject), fold.ladders_of(&subject));
        Some(Story { summary, lines, explanation, cases, ladders })
    });
    story.map(Json).ok_or_else(|| Refused::not_found(id))
}

/// Flags with their evidence, the latest first.
#[utoipa::path(get, path = "/v1/flags", tag = "flags", params(FlagQuery),
    responses((status = 200, body = FlagPage)))]
pub(super) async fn flags(
    state: ApiState,
    heads: HeaderMap,
    QueryParams(query): QueryParams<FlagQuery>,
) -> Answer<FlagPage> {
    let FlagQuery { open, kind, device, source, scenario, since_index, since, .. } = &query;
    let open = open_as_meant(*open, &heads);
    let name =
        format!("flags {open:?} {kind:?} {device:?} {source:?} {scenario:?} {since_index:?} {since:?}");
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let is_on = |subject: &FlagSubject| match (subject, device, source) {
        (_, None, None) => true,
        (FlagSubject::Device(on), Some(device), _) => on == device,
        (FlagSubject::Source(on), None, Some(source)) => on.is_meant_by(source),
        _ => false,
    };
    let is_by = |flag: &Flag| {
        let found = flag.found.as_ref();
        scenario.as_ref().is_none_or(|wanted| found.is_some_and(|found| same(&found.scenario, wanted)))
    };
    let is_wanted = |flag: &Flag| {
        let (index, at) = flag.last_changed();
        open.is_none_or(|open| open == flag.cleared.is_none())
            && since_index.is_none_or(|since| index >= since)
            && since.is_none_or(|since| at >= since)
            && kind.is_none_or(|wanted| flag.kind == wanted)
            && is_by(flag)
            && is_on(&flag.subject)
    };
    let page = state.read(|fold| {
        let (flags, next) = from_end(&ask, fold.flag_count(), |at| {
            fold.flag_numbered(at).filter(|item| is_wanted(item)).cloned()
        });
        let right = flags.iter().filter_map(|flag| Some((flag.id, fold.is_right(flag)?))).collect();
        let flags = flags.iter().map(Into::into).collect();
        FlagPage { flags, right, through: Some(fold.applied()), next, warning: None }
    });
    let warning = of_empty_page(&state, (&page.flags, &query.after), |fold| {
        [
            unknown_names::device(fold, *device),
            source.as_ref().and_then(|source| fold.unknown_source(source)),
            scenario.as_ref().and_then(|scenario| fold.unknown_scenario(scenario)),
        ]
    });
    Ok(Json(FlagPage { warning, ..page }))
}

/// The command line of release `be4b88a` sends `open=false` for "all", and no `User-Agent`. That of `8917827` sends none
/// either, but never `open=false`.
fn open_as_meant(open: Option<bool>, heads: &HeaderMap) -> Option<bool> {
    open.filter(|open| *open || heads.contains_key(USER_AGENT))
}

/// Orders and how they ended, the latest first.
#[utoipa::path(get, path = "/v1/operations", tag = "operations", params(OperationQuery),
    responses((status = 200, body = OperationPage)))]
pub(super) async fn operations(
    state: ApiState,
    heads: HeaderMap,
    QueryParams(query): QueryParams<OperationQuery>,
) -> Answer<OperationPage> {
    let OperationQuery { open, kind, device, .. } = &query;
    let open = open_as_meant(*open, &heads);
    let name = format!("operations {open:?} {kind:?} {device:?}");
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let is_wanted = |operation: &Order| {
        open.is_none_or(|open| open == operation.settled.is_none())
            && kind.is_none_or(|wanted| operation.directive.kind == wanted)
    };
    let (operations, next) = state.read(|fold| match device {
        None => from_end(&ask, fold.operation_count(), |at| {
            fold.operation_numbered(at).filter(|item| is_wanted(item)).cloned()
        }),
        Some(device) => {
            let theirs: Vec<&Order> = fold.operations_of(device).collect();
            let count = u32::try_from(theirs.len()).unwrap_or(u32::MAX);
            from_end(&ask, count, |at| {
                theirs.get(at as usize).copied().filter(|item| is_wanted(item)).cloned()
            })
        }
    });
    let warning =
        of_empty_page(&state, (&operations, &query.after), |fold| [unknown_names::device(fold, *device)]);
    Ok(Json(OperationPage { operations: operations.iter().map(Into::into).collect(), next, warning }))
}

/// Licenses in the order in which they were created.
#[utoipa::path(get, path = "/v1/licenses", tag = "licenses", params(LicenseQuery),
    responses((status = 200, body = LicensePage)))]
pub(super) async fn licenses(
    state: ApiState,
    QueryParams(query): QueryParams<LicenseQuery>,
) -> Answer<LicensePage> {
    let LicenseQuery { state: wanted, reseller, device, batch, reference, ends_before, .. } = &query;
    let name = format!("licenses {wanted:?} {reseller:?} {device:?} {batch:?} {reference:?} {ends_before:?}");
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let is_wanted = |license: &LicenseView| {
        wanted.is_none_or(|wanted| license.state == wanted)
            && reseller.as_ref().is_none_or(|wanted| same(&license.reseller, wanted))
            && batch.is_none_or(|wanted| license.batch == wanted)
            && reference
                .as_ref()
                .is_none_or(|wanted| license.reference.as_ref().is_some_and(|own| same(own, wanted)))
            && ends_before.is_none_or(|end| license.expires != Timestamp::ZERO && license.expires < end)
    };
    let part = |fold: &Projector, ask: &PageRequest| {
        if let Some(device) = device {
            let own = fold.slot_of(device).and_then(|slot| fold.device(slot)).and_then(|view| view.license());
            let own = own.and_then(|license| fold.license(&license)).filter(is_wanted);
            return (own.into_iter().collect(), None);
        }
        let all = ask.numbers().map_while(|at| fold.license_numbered(at));
        page(ask, all.map(|license| is_wanted(&license).then_some(license)))
    };
    let (licenses, next) = in_parts(&state, ask, part).await;
    let unknown_reference = match reference {
        Some(reference) if licenses.is_empty() && query.after.is_none() => {
            unknown_names::reference(&state, reference).await
        }
        Some(_) | None => None,
    };
    let warning = of_empty_page(&state, (&licenses, &query.after), |fold| {
        [
            unknown_names::device(fold, *device),
            batch.and_then(|batch| fold.unknown_name(&FlagSubject::Batch(batch))),
            reseller.as_ref().and_then(|reseller| fold.unknown_reseller(reseller)),
            unknown_reference,
        ]
    });
    Ok(Json(LicensePage { licenses, next, warning }))
}

/// Lots and their stations.
#[utoipa::path(get, path = "/v1/lots", tag = "factory", params(PageQuery),
    responses((status = 200, body = LotPage)))]
pub(super) async fn lots(state: ApiState, QueryParams(query): QueryParams<PageQuery>) -> Answer<LotPage> {
    let ask = PageRequest::new(&state, "lots".to_owned(), query.after.as_ref(), query.limit)?;
    // Lots are ordered by id, and new ones come in between, so a page begins at an id and not at a number.
    let place = |lot: &LotId| u64::from(u32::from_be_bytes(*lot.as_bytes()));
    Ok(Json(state.read(|fold| {
        let mut rest = fold.lots().filter(|lot| place(&lot.lot) >= ask.from);
        let lots: Vec<_> = rest.by_ref().take(ask.limit).collect();
        let next = rest.next().map(|next| ask.next(place(&next.lot)));
        let is_shown = |station: &StationView| lots.binary_search_by_key(&station.lot, |lot| lot.lot).is_ok();
        let stations = fold.stations().filter(is_shown).collect();
        LotPage { lots, stations, next }
    })))
}

/// Sources: what the NATS servers confine connections to.
#[utoipa::path(get, path = "/v1/sources", tag = "sources", params(PageQuery),
    responses((status = 200, body = SourcePage)))]
pub(super) async fn sources(
    state: ApiState,
    QueryParams(query): QueryParams<PageQuery>,
) -> Answer<SourcePage> {
    let ask = PageRequest::new(&state, "sources".to_owned(), query.after.as_ref(), query.limit)?;
    let (sources, next) =
        state.read(|fold| page(&ask, ask.numbers().map_while(|at| fold.source_numbered(at)).map(Some)));
    Ok(Json(SourcePage { sources, next }))
}

/// Issues of codes: how many were issued, used, voided.
#[utoipa::path(get, path = "/v1/codes", tag = "factory", params(PageQuery),
    responses((status = 200, body = CodePage)))]
pub(super) async fn codes(state: ApiState, QueryParams(query): QueryParams<PageQuery>) -> Answer<CodePage> {
    let ask = PageRequest::new(&state, "codes".to_owned(), query.after.as_ref(), query.limit)?;
    let (batches, next) =
        state.read(|fold| page(&ask, ask.numbers().map_while(|at| fold.code_batch_numbered(at)).map(Some)));
    Ok(Json(CodePage { batches, next }))
}

/// Heartbeats, silent devices, flags and sessions by hour and day, the same on every node.
#[utoipa::path(get, path = "/v1/charts", tag = "cluster", responses((status = 200, body = Charts)))]
pub(super) async fn charts(state: ApiState) -> Json<Charts> {
    let mut charts = state.read(Projector::charts);
    let mut from = 0;
    while let Some(silent) = state.read(|fold| fold.silent_by_region(from, ROWS_AT_ONCE)) {
        for (region, count) in silent {
            *charts.silent.entry(region).or_default() += count;
        }
        from += ROWS_AT_ONCE;
        tokio::task::yield_now().await;
    }
    Json(charts)
}

/// Fills a page from `all`, which begins at the requested position; `None` is an item that does not match.
fn page<T>(ask: &PageRequest, all: impl Iterator<Item = Option<T>>) -> (Vec<T>, Option<Cursor>) {
    fill(ask, all, |looked_at| ask.from + looked_at)
}

/// As [`page`], from the end of a list that only grows. A position counts the items below the page, so that what is
/// added meanwhile shifts nothing; zero, with which every list begins, is the list's end.
/// `wanted` gives the item of a number if it is wanted.
pub(super) fn from_end<T>(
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
