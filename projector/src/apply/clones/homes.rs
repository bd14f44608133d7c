//! Learns a device's homes, and where each of its terminals is.
//!
//! Nodes know only a device's last login, which may be another terminal's. A login therefore gives a device its first
//! home at most. Other homes, and all locations in a dispute, come from proofs at an authorizer.

use super::claimants::Claimant;
use super::holder::HolderPosition;
use super::legacy;
use super::ownership::Ownership;
use crate::apply::changes::TerminalLocation;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Basis, Evidence, Location, Sighting};
use crate::state::networks::{Network, network_tag};
use crate::state::service_addresses::{AddressUpdate, ServiceAddresses};
use crate::state::session::{EpochState, Link};
use events::ids::AddressDigest;
use events::limits::REKEY_REST_MILLIS;
use events::time::{HOUR_MILLIS, MINUTE_MILLIS, Timestamp};
use events::vocabulary::authorizer::AddressSeen;
use std::borrow::Cow;

impl Claimant<'_> {
    /// Support recognizes a terminal by its restart, which must show before its first heartbeat.
    pub(crate) fn latest_link(&self) -> Option<&Link> {
        let link = self.session.current.as_ref().or(self.session.pending.first())?;
        Some(self.session.pending.last().filter(|it| it.boot != link.boot).unwrap_or(link))
    }

    pub(crate) fn location(&self) -> Option<TerminalLocation> {
        let sighting = self.evidence.sighting;
        Some(TerminalLocation {
            epoch: self.latest_link()?.epoch,
            at_home: sighting.map(|it| it.is_home),
            network: sighting.map(|it| AddressDigest::from_bytes(it.network)),
            asn: sighting.and_then(|it| it.facts.asn),
            country: sighting.and_then(|it| it.facts.country).map(|it| it.as_str().to_owned()),
        })
    }

    /// The grants whose license tokens no other terminal has received.
    pub(super) fn own_grants(&self) -> impl Iterator<Item = &Link> {
        let boot = self.session.current.as_ref().or(self.session.pending.last()).map(|link| link.boot);
        let links = self.session.all().map(EpochState::link);
        links.filter(move |link| {
            Some(link.boot) == boot && link.lease > 0 && link.granted_at >= self.evidence.since
        })
    }
}

impl WorkingState {
    /// Whether authorizers report sessions. Without them no terminal can be located, so homes decide nothing.
    pub(crate) fn locates_terminals(&self) -> bool {
        self.additions.has_session_reports
    }

    /// The service addresses, or the login network of a device that has used no other.
    fn addresses(&self, handle: DeviceHandle) -> Cow<'_, ServiceAddresses> {
        let row = self.row(handle);
        let record = self.record(handle);
        let known = &record.incidents.service_addresses;
        match row.places.stay().filter(|_| known.is_empty() && !self.is_disputed(handle)) {
            Some((network, since)) => Cow::Owned(known.with_login(network, since, row.last_heard)),
            None => Cow::Borrowed(known),
        }
    }

    /// Homes do not expire during a dispute.
    fn homes_as_of(&self, handle: DeviceHandle) -> Timestamp {
        let began = self.record(handle).incidents.dispute.course.began;
        if began > Timestamp::ZERO { began } else { self.stamp }
    }

    fn has_home_where(&self, handle: DeviceHandle, matches: impl Fn(&Network) -> bool) -> bool {
        self.locates_terminals() && self.addresses(handle).homes(self.homes_as_of(handle)).any(matches)
    }

    pub(crate) fn has_home(&self, handle: DeviceHandle) -> bool {
        self.has_home_where(handle, |_| true)
    }

    pub(crate) fn is_home(&self, handle: DeviceHandle, network: &Network) -> bool {
        self.has_home_where(handle, |home| home == network)
    }

    fn is_owners_network(&self, handle: DeviceHandle, network: &Network) -> bool {
        self.record(handle).incidents.service_addresses.is_owners(network, self.stamp)
    }

    fn counts_as_home(&self, handle: DeviceHandle, network: &Network) -> bool {
        self.is_home(handle, network) || self.is_owners_network(handle, network)
    }

    /// Whether the device's last login came from a home. Any of its terminals may have sent the request that follows it.
    pub(crate) fn has_logged_in_at_home(&self, handle: DeviceHandle) -> bool {
        self.counts_as_home(handle, self.row(handle).places.here())
    }

    /// A copy's re-keys must not delay a terminal at a home. Elsewhere, those from one network must not delay a second one.
    pub(crate) fn login_ends_cooldown(&self, handle: DeviceHandle, network: &Network) -> bool {
        let incidents = &self.record(handle).incidents;
        let is_second_network = incidents.rekey_network != 0
            && !self.shows_no_copy(handle)
            && network_tag(network) != incidents.rekey_network
            && self.stamp.millis_since(incidents.rekeyed_elsewhere_at) >= REKEY_REST_MILLIS;
        is_second_network || incidents.has_rekeyed_away && self.counts_as_home(handle, network)
    }

    pub(super) fn roams(&self, handle: DeviceHandle) -> bool {
        self.addresses(handle).roams(self.homes_as_of(handle))
    }

    /// Whether the terminal in the device's row must present a token of its own at an authorizer.
    pub(crate) fn awaits_sighting(&self, handle: DeviceHandle) -> bool {
        self.is_unlocated(handle, &self.record(handle).incidents.dispute.evidence)
    }

    pub(crate) fn is_unlocated(&self, handle: DeviceHandle, evidence: &Evidence) -> bool {
        self.locates_terminals()
            && evidence.sighting.is_none()
            && (evidence.code_entered_at > Timestamp::ZERO
                || self.ownership(handle).is_in_doubt()
                || self.is_provisional(handle))
    }

    /// The terminal that this session locates, if that is news.
    pub(crate) fn located_by(&self, handle: DeviceHandle, seen: &AddressSeen) -> Option<HolderPosition> {
        if !self.locates_terminals() || !self.needs_locations(handle) {
            return None;
        }
        let owns_token = |it: &Claimant<'_>| it.own_grants().any(|link| link.lease == seen.lease);
        let network = seen.address.as_bytes();
        let Some(terminal) = self.claimants(handle).into_iter().find(owns_token) else {
            let is_news = self.is_home(handle, network)
                && self.since_unknown_use_of_home(handle).is_some_and(|millis| millis >= MINUTE_MILLIS);
            return is_news.then_some(HolderPosition::Unknown);
        };
        let is_news = terminal.evidence.sighting.is_none_or(|it| {
            !it.is_home
                && (self.is_home(handle, network) || !it.is_owners && self.is_owners_network(handle, network))
        });
        (is_news || self.owners_move(handle, terminal.place, network).is_some()).then_some(terminal.place)
    }

    /// `None` if a known terminal is at a home, or if homes no longer matter.
    fn since_unknown_use_of_home(&self, handle: DeviceHandle) -> Option<u64> {
        (self.follows_evidence(handle) && self.active_at_home(handle) == 0)
            .then(|| self.stamp.millis_since(self.course(handle).home_used_at))
    }

    /// Many copies can push the owner's session out, and use up the re-keys. The owner then depends on its earlier token.
    pub(super) fn may_have_untracked_owner(&self, handle: DeviceHandle) -> bool {
        self.since_unknown_use_of_home(handle).is_some_and(|millis| millis < 3 * MINUTE_MILLIS)
    }

    /// Follows the terminal that a home has identified, so that it is recognized after a reset and in the next dispute.
    fn owners_move(
        &self,
        handle: DeviceHandle,
        position: HolderPosition,
        network: &Network,
    ) -> Option<AddressUpdate> {
        let incidents = &self.record(handle).incidents;
        let is_owner = position == HolderPosition::Primary
            && self.ownership(handle) == Ownership::Decided(Basis::Home)
            && incidents.dispute.evidence.location() == Location::Home
            && !self.is_home(handle, network)
            && self
                .active_terminals(handle)
                .iter()
                .all(|it| it.place == position || !it.evidence.is_seen_at_home());
        incidents.service_addresses.update_for_owner(*network, self.stamp).filter(|_| is_owner)
    }

    /// Empty unless this is an open clone flag.
    pub(crate) fn terminal_locations(&self, flag: u32) -> Vec<TerminalLocation> {
        if legacy::keeps_no_evidence(self) {
            return Vec::new();
        }
        let handle = self.subject_of(flag).and_then(|subject| self.handle_of_subject(&subject));
        let handle = handle.filter(|handle| self.open_clone(*handle) == Some(flag));
        handle.iter().flat_map(|handle| self.claimants(*handle)).filter_map(|it| it.location()).collect()
    }

    /// Whether a decision may depend on where the device's terminals play.
    pub(crate) fn needs_locations(&self, handle: DeviceHandle) -> bool {
        !legacy::keeps_no_evidence(self) && self.is_disputed(handle)
            || self.record(handle).incidents.dispute.evidence.code_entered_at > Timestamp::ZERO
    }
}

impl Step<'_> {
    /// Stores the login network as a service address. It runs before anything else is learned about the device's networks.
    pub(crate) fn keep_login_network(&mut self, handle: DeviceHandle) {
        if legacy::learns_no_homes(self.state) {
            return;
        }
        if let Cow::Owned(addresses) = self.state.addresses(handle) {
            self.change_addresses(handle, |known| *known = addresses);
        }
    }

    /// A login during a dispute may be a copy's, so it gives no home to a device whose networks were erased.
    pub(crate) fn distrust_disputed_login(&mut self, handle: DeviceHandle) {
        let has_none = self.state.record(handle).incidents.service_addresses.is_empty();
        if has_none && self.state.is_disputed(handle) {
            self.forget_homes(handle);
        }
    }

    /// A network becomes a home only after a day without a fork, so a copy cannot make one while its original is in use.
    pub(crate) fn restart_new_homes(&mut self, handle: DeviceHandle) {
        if legacy::learns_no_homes(self.state) {
            return;
        }
        self.keep_login_network(handle);
        self.change_addresses(handle, ServiceAddresses::restart_candidates);
    }

    /// What was decided under the device's former license does not apply to its new one.
    pub(crate) fn begin_license(&mut self, handle: DeviceHandle) {
        if legacy::reserves_for_code_forever(self.state) {
            return;
        }
        self.forget_homes(handle);
        self.state.set_code_branch(handle, None);
    }

    /// The device has another license or customer, for whom its past is no evidence.
    pub(crate) fn forget_homes(&mut self, handle: DeviceHandle) {
        if legacy::learns_no_homes(self.state) {
            return;
        }
        let row = self.state.row(handle);
        let now = self.now;
        // The last login may have been a copy's, and then only proofs can make its network a home.
        let is_doubtful = row.places.uses_other(now) || self.state.is_disputed(handle);
        let login =
            row.places.stay().filter(|(_, since)| is_doubtful || now.millis_since(*since) > HOUR_MILLIS);
        let none = ServiceAddresses::EMPTY;
        let mut addresses = login.map(|(network, _)| none.with_login(network, now, now)).unwrap_or_default();
        if is_doubtful {
            addresses.restart_candidates();
        }
        self.change_addresses(handle, |known| *known = addresses);
    }

    /// Writing to `incidents` allocates them, so this writes only a change.
    pub(super) fn change_addresses(
        &mut self,
        handle: DeviceHandle,
        change: impl FnOnce(&mut ServiceAddresses),
    ) {
        let before = &self.state.record(handle).incidents.service_addresses;
        let mut after = before.clone();
        change(&mut after);
        if after != *before {
            self.state.record_mut(handle).incidents.service_addresses = after;
        }
    }

    /// The owner's session has forked, or another terminal is at the home, so the one that moved may have been a copy.
    pub(super) fn forget_owners_moves(&mut self, handle: DeviceHandle, since: Timestamp) {
        if self.state.ownership(handle) != Ownership::Decided(Basis::Home) {
            return;
        }
        let since = since.max(self.state.course(handle).began);
        self.change_addresses(handle, |known| known.forget_owners_moves(since));
        let terminals = self.state.claimants(handle).into_iter();
        let located = terminals.filter_map(|it| Some((it.place, it.evidence.sighting?)));
        for (position, sighting) in Vec::from_iter(located) {
            let is_owners = self.state.is_owners_network(handle, &sighting.network);
            if let Some(evidence) = self.state.evidence_mut(handle, position) {
                evidence.sighting = Some(Sighting { is_owners, ..sighting });
            }
        }
    }

    /// Records where a terminal has used its own token, or that an unknown one plays at a home.
    pub(crate) fn locate(&mut self, handle: DeviceHandle, position: HolderPosition, seen: &AddressSeen) {
        if position == HolderPosition::Unknown {
            let now = self.now;
            self.change_course(handle, |course| course.home_used_at = now);
            // It may be waiting for a re-key.
            self.state.record_mut(handle).incidents.rekeyed_at = Timestamp::ZERO;
            return;
        }
        let network = *seen.address.as_bytes();
        let facts = self.networks.get(&seen.address).copied().unwrap_or_default();
        if let Some(update) = self.state.owners_move(handle, position, &network) {
            self.change_addresses(handle, |known| known.apply(&update));
        }
        let is_home = self.state.is_home(handle, &network);
        if is_home && position != HolderPosition::Primary {
            self.forget_owners_moves(handle, Timestamp::ZERO);
        }
        let is_owners = self.state.is_owners_network(handle, &network);
        let Some(evidence) = self.state.evidence_mut(handle, position) else { return };
        if !evidence.is_seen_at_home() {
            evidence.sighting = Some(Sighting { network, facts, is_home, is_owners });
        }
        let has_code = evidence.code_entered_at > Timestamp::ZERO;
        self.device_changed(handle);
        if has_code && is_home {
            self.accept_code_at_home(handle, position);
        }
        if !self.state.is_disputed(handle) {
            self.state.evidence_mut(handle, position).into_iter().for_each(|it| *it = Evidence::NONE);
        }
        self.review_dispute(handle);
    }
}
