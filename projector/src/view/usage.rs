//! Selects the anomalies in an authorizer's report for logging. An authorizer knows nothing about heartbeats, so it
//! reports its active sessions, and the node compares them with the state. An ordinary session is logged only if it
//! adds or confirms a service address of its device.

use super::usage_site::{Location, Uplinks};
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Field, SignalKind};
use crate::state::handle::DeviceHandle;
use crate::view::legacy;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{AddressDigest, DeviceId};
use events::time::Timestamp;
use events::vocabulary::authorizer::{AddressSeen, UsageEntry, UsageKind};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// An address is crowded with this many devices whose heartbeats come from other places.
pub const CROWD_MIN: usize = 10;
/// A device counts as sending no heartbeats if it missed this many while it used the service.
const MISSED_HEARTBEATS: u64 = 3;
/// A report may arrive this late, in milliseconds, which makes its sessions look younger than they are.
const REPORT_DELAY_MILLIS: u64 = 60_000;
/// A region needs this many other active devices before their silence indicates an outage.
const BASELINE_MIN: usize = 5;

/// A session that was active at an authorizer, or whose proof was valid but did not open it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionSeen {
    pub device: DeviceId,
    pub address: AddressDigest,
    pub lease: u32,
    /// The time since the session was opened.
    pub age_seconds: u32,
    /// The time since its license token was last presented.
    pub renewed_seconds_ago: u32,
    pub refused: bool,
    /// The license token was presented at `address`. Otherwise another terminal may have used the same session there.
    pub is_proved: bool,
}

/// The sessions of one report, each with its data from the state. It is filled in chunks, so that no read of the state
/// takes long.
#[derive(Default)]
pub struct SessionSurvey {
    sessions: BTreeMap<(AddressDigest, DeviceId), Surveyed>,
    outdated: Vec<UsageEntry>,
    /// Copies with a superseded token. They still count toward the number of devices at their address, so that later
    /// copies are detected too.
    stopped_copies: BTreeMap<AddressDigest, BTreeSet<DeviceId>>,
    /// Sessions that add or confirm a service address, at most one for each device.
    addresses: BTreeMap<DeviceId, AddressSeen>,
    /// Sessions that locate a terminal of a disputed device.
    sightings: BTreeMap<(DeviceId, u32), (bool, AddressSeen)>,
    /// The result of [`legacy::knows_no_service_addresses`], because the survey is evaluated without the state.
    knows_no_addresses: bool,
}

struct Surveyed {
    region: String,
    location: Location,
    elsewhere: bool,
    /// The entry to log if its address qualifies, or `None` if the log already has a recent one.
    entry: Option<UsageEntry>,
    /// The same for a silent device that turns out to be at home, which is logged less often.
    entry_at_home: Option<UsageEntry>,
}

impl Projector {
    /// Adds sessions to a survey.
    pub fn survey(&self, survey: &mut SessionSurvey, sessions: &[SessionSeen], window_seconds: u32) {
        survey.knows_no_addresses = legacy::knows_no_service_addresses(&self.state);
        // After a restore, terminals need time to come back, and lease counters may have gone back.
        if self.state.stamp >= self.state.quiet_until {
            for session in sessions {
                survey.add(&self.state, session, window_seconds);
            }
        }
    }

    /// Whether this entry is a limit violation for which some rule has not flagged its device yet.
    #[must_use]
    pub fn is_unflagged_violation(&self, entry: &UsageEntry) -> bool {
        let signal = match entry.kind {
            UsageKind::RateLimited => SignalKind::ServiceRateLimited,
            UsageKind::OverShare => SignalKind::ServiceOverShare,
            UsageKind::TooManySessions | UsageKind::ManyNetworks => SignalKind::ServiceShared,
            UsageKind::WithoutHeartbeats | UsageKind::OutdatedToken | UsageKind::CrowdedAddress => {
                return false;
            }
        };
        let subject = FlagSubject::Device(entry.device);
        let rules = self.rules().into_iter().flat_map(|set| set.iter());
        rules
            .filter(|rule| rule.on == signal && rule.group_by == Field::Device && rule.after.is_none())
            .any(|rule| self.open_flag(rule.flag_class(), &subject).is_none_or(|flag| !flag.is_about_usage()))
    }

    /// The number of devices in the fleet.
    #[must_use]
    pub fn fleet_size(&self) -> u32 {
        self.state.fleet_size()
    }

    /// The regions from which no heartbeat arrives.
    #[must_use]
    pub fn silent_regions(&self) -> BTreeSet<String> {
        let mut is_heard = BTreeMap::<_, bool>::new();
        for source in self.state.sources.iter() {
            *is_heard.entry(source.name.region().unwrap_or_default()).or_default() |=
                self.state.is_recent(source.licensed_heard);
        }
        is_heard.into_iter().filter(|(_, is_heard)| !is_heard).map(|(region, _)| region.to_owned()).collect()
    }
}

impl WorkingState {
    fn is_recent(&self, heard: Timestamp) -> bool {
        self.stamp.millis_since(heard) <= MISSED_HEARTBEATS * self.expected_interval(0, heard)
    }

    fn allowed_silence_millis(&self, handle: DeviceHandle) -> u64 {
        let row = self.row(handle);
        MISSED_HEARTBEATS * self.expected_interval(self.throttle_in(handle, row), row.last_heard)
    }

    pub(super) fn misses_heartbeats(&self, handle: DeviceHandle) -> bool {
        let licensed_at = self.license_at(handle).map_or(Timestamp::ZERO, |license| license.created_at);
        let heard = self.row(handle).last_heard.max(licensed_at).max(self.round.listens_since);
        self.stamp.millis_since(heard) > self.allowed_silence_millis(handle)
    }

    fn is_outdated_token(&self, handle: DeviceHandle, session: &SessionSeen) -> bool {
        if session.refused {
            return self.license_at(handle).is_some_and(|license| session.lease < license.floor.to_open);
        }
        let shown_ago = u64::from(session.renewed_seconds_ago) * 1000 + REPORT_DELAY_MILLIS;
        self.held_lease(handle)
            .is_some_and(|(held, given)| session.lease < held && self.stamp.millis_since(given) > shown_ago)
    }
}

impl SessionSurvey {
    fn add(&mut self, state: &WorkingState, session: &SessionSeen, window_seconds: u32) -> Option<()> {
        let handle = state.handle_of(&session.device)?;
        let (row, license) = (state.row(handle), state.license_at(handle)?);
        let source = state.sources.get(row.source).or_else(|| state.sources.get(license.source?))?;
        let is_silent = state.misses_heartbeats(handle);
        // If addresses are unknown, a NATS user that is entirely silent is treated as one site with a broken uplink.
        let elsewhere = match row.places.includes(session.address.as_bytes()) {
            Some(is_home) => !is_home,
            None => state.is_recent(source.licensed_heard),
        };
        let SessionSeen { device, address, lease, .. } = *session;
        let seen = AddressSeen { device, lease, address };
        // The first session that is logged tells the projector that there are authorizers.
        let is_first = !legacy::ignores_terminal_locations(state)
            && !state.locates_terminals()
            && self.sightings.is_empty();
        let may_log = session.is_proved || !state.needs_locations(handle);
        if may_log && (is_first || state.located_by(handle, &seen).is_some()) {
            let is_home = state.is_home(handle, address.as_bytes());
            let kept = self.sightings.entry((device, lease)).or_insert((is_home, seen));
            if is_home {
                *kept = (is_home, seen);
            }
        }
        let due = |kind, elsewhere| {
            let entry = UsageEntry { device, kind, amount: 1, lease, address, elsewhere };
            let is_urgent =
                kind == UsageKind::OutdatedToken && state.is_locked_out_at_home(handle, lease, address);
            (is_urgent || state.is_signal_due(handle, &entry, window_seconds)).then_some(entry)
        };
        if state.is_outdated_token(handle, session) {
            self.outdated.extend(due(UsageKind::OutdatedToken, elsewhere));
            self.stopped_copies.entry(address).or_default().extend(elsewhere.then_some(device));
        } else if !session.refused {
            let entry = match is_silent {
                // A terminal that was just switched on can play before its first heartbeat.
                true if u64::from(session.age_seconds) * 1000 <= state.allowed_silence_millis(handle) => None,
                true => due(UsageKind::WithoutHeartbeats, elsewhere),
                false => due(UsageKind::CrowdedAddress, elsewhere).filter(|_| elsewhere),
            };
            let entry_at_home = entry.and_then(|entry| due(entry.kind, false));
            let (known, network) = (&state.record(handle).incidents.service_addresses, address.as_bytes());
            // A copy must not become the first known address of a terminal that is switched off.
            if may_log
                && !legacy::skips_service_address(state, row.places.includes(network) == Some(true))
                && (!is_silent || known.contains(network, state.stamp))
                && state.address_update(handle, &seen).is_some()
            {
                self.addresses.insert(device, seen);
            }
            let awaits_renewal = state.held_lease(handle).is_some_and(|(held, _)| lease < held);
            let location = Location {
                uplink: (row.source, *row.places.here()),
                is_silent,
                belongs_here: !elsewhere || awaits_renewal || known.is_confirmed(network, state.stamp),
                has_other_address: known.usual(state.stamp).is_some_and(|usual| usual != network),
            };
            let region = source.name.region().unwrap_or_default().to_owned();
            self.sessions
                .insert((address, device), Surveyed { region, location, elsewhere, entry, entry_at_home });
        }
        Some(())
    }

    /// The service addresses to log. Those that decide disputes come first, and then those with the most devices, because only
    /// they resemble a simulator.
    #[must_use]
    pub fn addresses(&self) -> Vec<AddressSeen> {
        let mut devices = BTreeMap::<_, usize>::new();
        for (address, _) in self.sessions.keys() {
            *devices.entry(*address).or_default() += 1;
        }
        let mut addresses: Vec<_> = self.addresses.values().copied().collect();
        addresses.sort_by_cached_key(|seen| (Reverse(devices[&seen.address]), seen.address));
        addresses
            .retain(|seen| self.sightings.get(&(seen.device, seen.lease)).is_none_or(|(_, it)| it != seen));
        self.sightings.values().map(|(_, seen)| *seen).chain(addresses).collect()
    }

    /// The entries to log. Silence counts only where an outage does not explain it: nearly all devices at the address
    /// are silent, while most other active devices of their region send heartbeats.
    #[must_use]
    pub fn entries(self, silent_regions: &BTreeSet<String>) -> Vec<UsageEntry> {
        let in_regions = Silence::by_region(self.sessions.values());
        let uplinks = Uplinks::of(self.sessions.values().map(|session| session.location));
        let mut by_address = BTreeMap::<_, Vec<&Surveyed>>::new();
        for ((address, _), session) in &self.sessions {
            by_address.entry(address).or_default().push(session);
        }
        let mut entries = self.outdated;
        for (address, sessions) in &by_address {
            let here = Silence::by_region(sessions.iter().copied());
            let silent = sessions.iter().filter(|session| session.location.is_silent).count();
            let stopped = self.stopped_copies.get(address).into_iter().flatten();
            let crowd = sessions.iter().filter(|session| session.elsewhere).count()
                + stopped.filter(|device| !self.sessions.contains_key(&(**address, **device))).count();
            let is_outage = |region: &str| {
                let (all, here) = (in_regions[region], here[region]);
                let (others, silent_others) = (all.devices - here.devices, all.silent - here.silent);
                silent_regions.contains(region) || others >= BASELINE_MIN && 2 * silent_others > others
            };
            let locations: Vec<_> = sessions.iter().map(|session| session.location).collect();
            let are_away = uplinks.away_from_home(&locations);
            let away = are_away.iter().filter(|is_away| **is_away).count();
            for (session, is_away) in sessions.iter().zip(are_away) {
                let (entry, amount) = match session.location.is_silent {
                    true if 10 * silent < 9 * sessions.len() || is_outage(&session.region) => continue,
                    true if self.knows_no_addresses => (session.entry, silent),
                    true if is_away => (session.entry, away),
                    true => (session.entry_at_home, silent),
                    false if crowd >= CROWD_MIN => (session.entry, crowd),
                    false => continue,
                };
                let amount = u32::try_from(amount).unwrap_or(u32::MAX);
                entries.extend(entry.map(|entry| UsageEntry { amount, ..entry }));
            }
        }
        entries
    }
}

#[derive(Clone, Copy, Default)]
struct Silence {
    devices: usize,
    silent: usize,
}

impl Silence {
    fn by_region<'a>(sessions: impl Iterator<Item = &'a Surveyed>) -> BTreeMap<&'a str, Silence> {
        let mut regions = BTreeMap::<_, Silence>::new();
        for session in sessions {
            let region = regions.entry(session.region.as_str()).or_default();
            region.devices += 1;
            region.silent += usize::from(session.location.is_silent);
        }
        regions
    }
}
