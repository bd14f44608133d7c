//! The device authorization feed. It carries each device's current state instead of events, so a page can be repeated,
//! and a reader can continue at any node.
//!
//! A reader that is up to date gets the devices that recent entries changed. Otherwise the node scans the fleet for
//! changes since the reader's last scan, page by page. Every reader gets such a scan once a minute, because a ban at
//! the NATS auth callout also ends when the device's heartbeats arrive another way, which no entry lists as a change.

use crate::api::ApiState;
use crate::api::admin::takeover;
use crate::api::auth::access::Caller;
use crate::api::http::extract::QueryParams;
use crate::api::http::refusal::Refused;
use crate::api::http::{freshness, limits};
use crate::feed::ChangedDevices;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use events::ids::{Generation, LogIndex, Slot};
use events::time::Timestamp;
use nodes_api::health_issues::AUTHORIZER_AHEAD;
use nodes_api::{AuthorizationPage, AuthorizedPlan, DeviceAuthorization, FeedQuery};
use projector::view::ServiceReason;
use projector::{DeviceView, Projector};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The long-poll timeout. It is shorter than the time after which a client tries another node.
const WAIT_FOR_CHANGE: Duration = Duration::from_secs(1);
/// An authorizer that rejects this history asks again within this time.
const AHEAD_FOR: Duration = Duration::from_secs(35);
const SCAN_EVERY_MILLIS: u64 = 60_000;
/// Building a page blocks the projector, so a page lists and examines a bounded number of devices.
const LISTED_MAX: usize = 5_000;
const EXAMINED_MAX: u32 = 100_000;

/// The position of a reader in the feed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FeedCursor {
    generation: Generation,
    /// The reader has all changes up to this entry, or will have when its scan ends.
    index: LogIndex,
    /// The log time at which the reader's last complete scan began; zero before the first scan.
    scanned: Timestamp,
    /// The start time and next slot of the scan in progress. The slot is zero if no scan is in progress.
    began: Timestamp,
    next_slot: Slot,
}

impl std::fmt::Display for FeedCursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let FeedCursor { generation, index, scanned, began, next_slot } = self;
        write!(f, "{generation}.{index}.{}.{}.{next_slot}", scanned.as_millis(), began.as_millis())
    }
}

impl FeedCursor {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let numbers: Vec<u64> = text.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        let [generation, index, scanned, began, next_slot] = numbers.try_into().ok()?;
        Some(FeedCursor {
            generation: Generation(generation.try_into().ok()?),
            index,
            scanned: Timestamp::from_millis(scanned),
            began: Timestamp::from_millis(began),
            next_slot: Slot(next_slot.try_into().ok()?),
        })
    }
}

pub(in crate::api) async fn follow(
    state: ApiState,
    Extension(caller): Extension<Caller>,
    QueryParams(query): QueryParams<FeedQuery>,
) -> Result<Response, Refused> {
    let fence = &state.deps.generations.fence;
    fence.listened().await;
    takeover::require_open(&state)?;
    let invalid = || Refused::malformed("query: `cursor` is not a valid cursor");
    let cursor = query.cursor.map(|text| FeedCursor::parse(&text).ok_or_else(invalid)).transpose()?;
    let _place = match state.places.authorizers.enter(&caller.name) {
        Ok(place) => place,
        Err(full) => return Ok(limits::refuse(&state, full, "feed requests")),
    };
    if cursor.is_some_and(|cursor| {
        cursor.index > state.read(Projector::applied) || cursor.generation > fence.generation()
    }) {
        // Either this node is behind the node that the reader used last, or the log was restored from a backup.
        freshness::require_current(&state).await?;
    }
    if let Some(FeedCursor { generation, .. }) =
        cursor.filter(|cursor| cursor.generation > fence.generation())
    {
        let what = format!("{}: `{}` has generation {generation}", AUTHORIZER_AHEAD.cause, caller.name);
        state.deps.measures.health_issues.raise_for(AUTHORIZER_AHEAD.because(what), AHEAD_FOR);
    }
    let deadline = tokio::time::Instant::now() + WAIT_FOR_CHANGE;
    let mut applied = state.deps.projector.applied();
    let mut keys_version = None;
    loop {
        applied.mark_unchanged();
        let page =
            state.read(|projector| feed_page(projector, state.deps.projector.changed_devices(), cursor));
        let has_news = !page.devices.is_empty()
            || page.reset
            || page.as_of.is_none()
            || *keys_version.get_or_insert(page.keys_version) != page.keys_version
            || cursor.is_none_or(|cursor| {
                FeedCursor::parse(&page.cursor).is_none_or(|next| next.scanned != cursor.scanned)
            });
        if has_news || !matches!(tokio::time::timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
            // Authorizers never forget these, so a statement from a stolen key must not turn them away from this history.
            let mut replaced_generations = fence.record().fenced();
            replaced_generations.retain(|replaced| Some(*replaced) < page.generation());
            return Ok(Json(AuthorizationPage { replaced_generations, ..page }).into_response());
        }
    }
}

/// The next page for a reader.
#[must_use]
pub fn feed_page(
    projector: &Projector,
    changed: &ChangedDevices,
    cursor: Option<FeedCursor>,
) -> AuthorizationPage {
    let (generation, applied, now) = (projector.generation(), projector.applied(), projector.stamp());
    let known = cursor.filter(|cursor| cursor.generation == generation && cursor.index <= applied);
    let mut cursor = known.unwrap_or(FeedCursor { generation, ..FeedCursor::default() });
    let mut page = PageBuilder::default();
    let needs_scan = known.is_none()
        || cursor.next_slot > Slot(0)
        || now.millis_since(cursor.scanned) >= SCAN_EVERY_MILLIS;
    let recent = if needs_scan { None } else { changed.after(cursor.index) };
    let as_of = match recent.filter(|slots| slots.len() <= LISTED_MAX) {
        Some(slots) => {
            slots.into_iter().filter_map(|slot| projector.device(slot)).for_each(|device| page.add(&device));
            cursor.index = applied;
            Some(now)
        }
        None => scan(projector, &mut cursor, &mut page),
    };
    let mut plans: Vec<_> = page.plans.into_iter().collect();
    plans.sort_by_key(|(_, number)| *number);
    let plan = |((name, entitlements), _): ((&str, &[String]), u32)| AuthorizedPlan {
        name: name.to_owned(),
        entitlements: entitlements.to_vec(),
    };
    AuthorizationPage {
        cursor: cursor.to_string(),
        reset: known.is_none(),
        as_of,
        keys_version: projector.authorizer_keys().rotated,
        trust_bundle_checksum: nodes_api::trust_bundle_checksum(&projector.key_rotation().bundle),
        plans: plans.into_iter().map(plan).collect(),
        devices: page.devices,
        lost_periods: projector.lost_periods().to_vec(),
        replaced_generations: BTreeSet::new(),
    }
}

/// Continues or begins a scan. Returns the time at which it began if it ends with this page.
fn scan<'a>(
    projector: &'a Projector,
    cursor: &mut FeedCursor,
    page: &mut PageBuilder<'a>,
) -> Option<Timestamp> {
    if cursor.next_slot == Slot(0) {
        (cursor.index, cursor.began) = (projector.applied(), projector.stamp());
    }
    let end = cursor.next_slot.saturating_add(EXAMINED_MAX);
    while cursor.next_slot < end && page.devices.len() < LISTED_MAX {
        let Some(device) = projector.device(cursor.next_slot) else {
            (cursor.scanned, cursor.next_slot) = (cursor.began, Slot(0));
            return Some(cursor.began);
        };
        cursor.next_slot += 1;
        // The initial listing omits stock that was never sold.
        let is_listed = match cursor.scanned {
            Timestamp::ZERO => device.service().reason != Some(ServiceReason::NoLicense),
            scanned => device.changed_at().is_none_or(|changed| changed >= scanned),
        };
        if is_listed {
            page.add(&device);
        }
    }
    None
}

#[derive(Default)]
struct PageBuilder<'a> {
    plans: BTreeMap<(&'a str, &'a [String]), u32>,
    devices: Vec<DeviceAuthorization>,
}

impl<'a> PageBuilder<'a> {
    fn add(&mut self, device: &DeviceView<'a>) {
        let authorization = device.authorization();
        let next = u32::try_from(self.plans.len()).unwrap_or(u32::MAX);
        let (license, plan) = authorization.license.unzip();
        self.devices.push(DeviceAuthorization {
            device: device.id(),
            refusal: authorization.refusal,
            license,
            plan: plan.map(|plan| *self.plans.entry((&plan.name, &plan.entitlements)).or_insert(next)),
            min_lease_to_open: authorization.min_lease_to_open,
            min_lease_to_continue: authorization.min_lease_to_continue,
            hardware_key: device.bound_key(),
            confined: authorization.confined,
            disputed: authorization.disputed,
            owner_lease: authorization.owner_lease,
            ended_after_restore: authorization.ended_after_restore,
        });
    }
}
