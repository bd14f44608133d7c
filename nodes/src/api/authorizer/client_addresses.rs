//! Notices that an authorizer takes a CDN's addresses for those of the viewers, and keeps them out of the log.
//!
//! Rules, homes and clone disputes see only what is logged, so all of them wait.

use super::cdn_evidence::{AddressRange, Parties, Sampled};
use super::usage::SESSIONS_AT_ONCE;
use crate::api::ApiState;
use crate::auth_callout::NetworkKey;
use crate::shared_projector::SharedProjector;
use events::ids::{AddressDigest, DeviceId};
use events::keyring::Keyring;
use events::time::{DAY_MILLIS, HOUR_MILLIS, MINUTE_MILLIS, Timestamp};
use nodes_api::health_issues::CLIENT_ADDRESSES_HIDDEN;
use nodes_api::{DeviceLimit, ReportedSession, UsageReport};
use parking_lot::Mutex;
use projector::Projector;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// Viewers that are compared with the state, which blocks the projector.
const SAMPLED_MAX: usize = 500;
/// Viewers whose last address is kept. Authorizers that share a login may each have other viewers.
const TRACKED_MAX: usize = 8 * SAMPLED_MAX;
/// Twice the longest report interval.
const TRACKED_MILLIS: u64 = 10 * MINUTE_MILLIS;
/// Not every report shows the CDN, so the issue must outlast those that do.
const LASTS_MILLIS: u64 = HOUR_MILLIS;
/// At night or over a weekend, there can be too few viewers to prove anything. The ranges then identify the CDN.
const RANGES_KEPT_MILLIS: u64 = 3 * DAY_MILLIS;
const RANGES_MAX: usize = 1_024;
/// A carrier's pool has up to eight /24 networks, through any of which one terminal's connections may leave.
const POOL_ADDRESSES: u32 = 8 << 8;

/// By the login of the authorizer, because another service may not use the CDN.
#[derive(Default)]
pub(in crate::api) struct ClientAddresses(Mutex<BTreeMap<String, History>>);

/// Raises the health issue if the report shows a CDN. Returns whether the report's addresses must be withheld.
pub(super) fn check(state: &ApiState, authorizer: &str, report: &UsageReport) -> bool {
    let now = state.read(Projector::stamp);
    let (mut sample, addresses): (Vec<_>, Vec<_>) = sample(state, report).into_iter().unzip();
    let mut histories = state.client_addresses.0.lock();
    let history = histories.entry(authorizer.to_owned()).or_default();
    for (viewer, address) in sample.iter_mut().zip(addresses) {
        viewer.has_moved = history.track(viewer.device, address, now);
    }
    let of_customers = history.find_cdn(&Parties::customers(&sample), now);
    let is_withheld = now < history.withheld_until;
    // One customer's devices can show a CDN too. That is worth reporting, but must not suspend any rule.
    if let Some(range) = of_customers.or_else(|| busiest(&Parties::devices(&sample).cdn_ranges()?)) {
        let effect = if is_withheld { ", so rules about addresses wait" } else { "" };
        let what = format!(
            "most viewers at {authorizer} come from shared ranges such as {range}: a CDN is probably missing from \
             `trusted_proxies`{effect}"
        );
        let lasts = Duration::from_millis(LASTS_MILLIS);
        state.deps.measures.health_issues.raise_for(CLIENT_ADDRESSES_HIDDEN.because(what), lasts);
    }
    is_withheld
}

/// Removes everything from a report that may describe the CDN instead of a viewer.
pub(super) fn withhold(projector: &SharedProjector, keyring: &Keyring, report: &mut UsageReport) {
    report.violations.retain(|violation| violation.limit != DeviceLimit::Networks);
    report.violations.iter_mut().for_each(|violation| violation.address = None);
    let key = NetworkKey::of(keyring);
    let is_kept = |projector: &Projector, session: &ReportedSession| {
        let address = AddressDigest::from_bytes(key.digest(session.address));
        let viewer = projector.viewer(&session.device, session.lease, address);
        // An owner whose token is refused at a home is readmitted through this report.
        viewer.is_at_login_network || viewer.is_at_home && session.refused
    };
    for sessions in std::mem::take(&mut report.sessions).chunks(SESSIONS_AT_ONCE) {
        projector
            .read(|projector| report.sessions.extend(sessions.iter().filter(|it| is_kept(projector, it))));
    }
}

/// Device IDs are random, so the first ones are a fair sample.
fn sample(state: &ApiState, report: &UsageReport) -> Vec<(Sampled, IpAddr)> {
    let violations = || report.violations.iter().filter(|it| it.limit == DeviceLimit::Networks);
    let violating = BTreeSet::from_iter(violations().map(|it| it.device));
    let mut viewers =
        BTreeMap::from_iter(violations().filter_map(|it| Some((it.device, (it.lease, it.address?)))));
    viewers.extend(
        report.sessions.iter().filter(|it| !it.refused).map(|it| (it.device, (it.lease, it.address))),
    );
    let key = NetworkKey::of(&state.deps.keyring.current());
    state.read(|projector| {
        let sampled = |(device, (lease, address))| {
            let viewer = projector.viewer(&device, lease, AddressDigest::from_bytes(key.digest(address)));
            let (range, exceeds_limit) = (AddressRange::of(address), violating.contains(&device));
            (Sampled { device, range, viewer, exceeds_limit, has_moved: false }, address)
        };
        viewers.into_iter().take(SAMPLED_MAX).map(sampled).collect()
    })
}

fn busiest(ranges: &BTreeMap<AddressRange, usize>) -> Option<AddressRange> {
    ranges.iter().max_by_key(|(_, parties)| **parties).map(|(range, _)| *range)
}

/// What the earlier reports of one login have shown.
#[derive(Default)]
struct History {
    last_addresses: BTreeMap<DeviceId, (IpAddr, Timestamp)>,
    cdn_ranges: BTreeMap<AddressRange, usize>,
    proved_at: Timestamp,
    withheld_until: Timestamp,
}

impl History {
    /// Returns whether the device has moved to an unrelated network. A dual-stack terminal changes families without moving.
    fn track(&mut self, device: DeviceId, address: IpAddr, now: Timestamp) -> bool {
        let address = address.to_canonical();
        let last = self.last_addresses.insert(device, (address, now));
        if self.last_addresses.len() > TRACKED_MAX {
            self.last_addresses.clear();
        }
        let recent = last.filter(|(_, at)| now.millis_since(*at) <= TRACKED_MILLIS);
        recent.is_some_and(|(before, _)| match (before, address) {
            (IpAddr::V4(before), IpAddr::V4(after)) => {
                before.to_bits().abs_diff(after.to_bits()) >= POOL_ADDRESSES
            }
            (IpAddr::V6(before), IpAddr::V6(after)) => before.segments()[..3] != after.segments()[..3],
            _ => false,
        })
    }

    /// One of the CDN's ranges, if these customers prove that there is one, or still come through it.
    fn find_cdn(&mut self, customers: &Parties<'_>, now: Timestamp) -> Option<AddressRange> {
        if now.millis_since(self.proved_at) > RANGES_KEPT_MILLIS {
            self.cdn_ranges.clear();
        }
        if let Some(ranges) = customers.cdn_ranges() {
            if self.cdn_ranges.len() > RANGES_MAX {
                self.cdn_ranges.clear();
            }
            self.cdn_ranges.extend(ranges);
            self.proved_at = now;
        } else if !customers.are_mostly_in(|range| self.cdn_ranges.contains_key(range)) {
            // Once the setting is corrected, a pirate with a server in those ranges must not prolong the wait.
            if customers.are_representative() {
                self.cdn_ranges.clear();
            }
            return None;
        }
        self.withheld_until = now.plus_millis(LASTS_MILLIS);
        busiest(&self.cdn_ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use projector::view::{Payer, Viewer};

    const CDN: [u8; 4] = [198, 19, 0, 0];
    const CARRIER: [u8; 4] = [198, 18, 0, 0];

    /// Viewers of different customers, of which the first `violating` exceed the network limit.
    fn viewers(count: u8, violating: u8, address: [u8; 4]) -> Vec<Sampled> {
        let viewer = |number: u8| Sampled {
            device: DeviceId::from_bytes([number; 16]),
            range: AddressRange::of(address.into()),
            viewer: Viewer { payer: Some(Payer::License(number.into())), ..Viewer::default() },
            exceeds_limit: number < violating,
            has_moved: false,
        };
        (0..count).map(viewer).collect()
    }

    fn finds_cdn(history: &mut History, sample: &[Sampled], hour: u64) -> bool {
        history.find_cdn(&Parties::customers(sample), Timestamp::from_millis(hour * HOUR_MILLIS)).is_some()
    }

    #[test]
    fn a_lone_viewer_stays_protected_for_three_days_after_the_last_proof() {
        let history = &mut History::default();
        assert!(!finds_cdn(history, &viewers(1, 1, CDN), 1));
        assert!(finds_cdn(history, &viewers(3, 3, CDN), 2));
        assert!(!finds_cdn(history, &[], 3));
        assert!(!finds_cdn(history, &viewers(1, 1, CARRIER), 4));
        assert!(finds_cdn(history, &viewers(1, 1, CDN), 74));
        assert!(!finds_cdn(history, &viewers(1, 1, CDN), 75));
    }

    #[test]
    fn one_customer_cannot_prolong_the_wait_after_a_correction() {
        let history = &mut History::default();
        assert!(finds_cdn(history, &viewers(3, 3, CDN), 1));
        assert!(!finds_cdn(history, &viewers(3, 0, CARRIER), 2));
        assert!(!finds_cdn(history, &viewers(1, 1, CDN), 2));
    }

    #[test]
    fn copies_and_sharers_among_viewers_at_home_prove_nothing() {
        let mut copies = viewers(100, 100, CDN);
        copies.iter_mut().for_each(|it| it.viewer.payer = None);
        let mut at_home = viewers(100, 10, CARRIER);
        at_home.iter_mut().for_each(|it| it.viewer.is_at_home = true);
        for sample in [copies, at_home] {
            assert!(!finds_cdn(&mut History::default(), &sample, 1));
        }
    }

    #[test]
    fn an_address_pool_and_a_second_address_family_are_no_move() {
        let (mut history, device) = (History::default(), DeviceId::from_bytes([1; 16]));
        let addresses =
            ["198.18.0.0", "198.18.7.0", "2001:db8::", "2001:db8:1::", "198.18.0.0", "198.18.8.0"];
        let moves =
            addresses.map(|it| history.track(device, it.parse().expect("an address"), Timestamp::ZERO));
        assert_eq!(moves, [false, false, false, true, false, true]);
    }
}
