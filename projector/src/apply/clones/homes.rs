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
use crate::state::holder::{Basis, Evidence, Location, Sighting};
use crate::state::networks::{Network, network_tag};
use crate::state::service_addresses::{AddressUpdate, ServiceAddresses};
use crate::state::session::{EpochState, Link};
use events::ids::{AddressDigest, Slot};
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
    fn addresses(&self, slot: Slot) -> Option<Cow<'_, ServiceAddresses>> {
        let (row, record) = self.rows.get(slot).zip(self.records.get(slot))?;
        let known = &record.incidents.service_addresses;
        Some(match row.places.stay().filter(|_| known.is_empty() && !self.is_contested(slot)) {
            Some((network, since)) => Cow::Owned(known.with_login(network, since, row.last_heard)),
            None => Cow::Borrowed(known),
        })
    }

    /// Homes do not expire during a dispute.
    fn homes_as_of(&self, slot: Slot) -> Timestamp {
        let began = self.records.get(slot).map(|record| record.incidents.contest.course.began);
        began.filter(|began| *began > Timestamp::ZERO).unwrap_or(self.stamp)
    }

    fn has_home_where(&self, slot: Slot, matches: impl Fn(&Network) -> bool) -> bool {
        self.locates_terminals()
            && self.addresses(slot).is_some_and(|known| known.homes(self.homes_as_of(slot)).any(matches))
    }

    pub(crate) fn has_home(&self, slot: Slot) -> bool {
        self.has_home_where(slot, |_| true)
    }

    pub(crate) fn is_home(&self, slot: Slot, network: &Network) -> bool {
        self.has_home_where(slot, |home| home == network)
    }

    fn is_owners_network(&self, slot: Slot, network: &Network) -> bool {
        self.records.get(slot).is_some_and(|it| it.incidents.service_addresses.is_owners(network, self.stamp))
    }

    fn counts_as_home(&self, slot: Slot, network: &Network) -> bool {
        self.is_home(slot, network) || self.is_owners_network(slot, network)
    }

    /// Whether the device's last login came from a home. Any of its terminals may have sent the request that follows it.
    pub(crate) fn has_logged_in_at_home(&self, slot: Slot) -> bool {
        self.rows.get(slot).is_some_and(|row| self.counts_as_home(slot, row.places.here()))
    }

    /// A copy's re-keys must not delay a terminal at a home. Elsewhere, those from one network must not delay a second one.
    pub(crate) fn login_ends_cooldown(&self, slot: Slot, network: &Network) -> bool {
        let Some(incidents) = self.records.get(slot).map(|record| &record.incidents) else { return false };
        let is_second_network = incidents.rekey_network != 0
            && !self.shows_no_copy(slot)
            && network_tag(network) != incidents.rekey_network
            && self.stamp.millis_since(incidents.rekeyed_elsewhere_at) >= REKEY_REST_MILLIS;
        is_second_network || incidents.has_rekeyed_away && self.counts_as_home(slot, network)
    }

    pub(super) fn roams(&self, slot: Slot) -> bool {
        self.addresses(slot).is_some_and(|known| known.roams(self.homes_as_of(slot)))
    }

    /// Whether the terminal in the device's row must present a token of its own at an authorizer.
    pub(crate) fn awaits_sighting(&self, slot: Slot) -> bool {
        self.records
            .get(slot)
            .is_some_and(|record| self.is_unlocated(slot, &record.incidents.contest.evidence))
    }

    pub(crate) fn is_unlocated(&self, slot: Slot, evidence: &Evidence) -> bool {
        self.locates_terminals()
            && evidence.sighting.is_none()
            && (evidence.code_entered_at > Timestamp::ZERO
                || self.ownership(slot).is_in_doubt()
                || self.is_provisional(slot))
    }

    /// The terminal that this session locates, if that is news.
    pub(crate) fn located_by(&self, slot: Slot, seen: &AddressSeen) -> Option<HolderPosition> {
        if !self.locates_terminals() || !self.needs_locations(slot) {
            return None;
        }
        let owns_token = |it: &Claimant<'_>| it.own_grants().any(|link| link.lease == seen.lease);
        let network = seen.address.as_bytes();
        let Some(terminal) = self.claimants(slot).into_iter().find(owns_token) else {
            let is_news = self.is_home(slot, network)
                && self.since_unknown_use_of_home(slot).is_some_and(|millis| millis >= MINUTE_MILLIS);
            return is_news.then_some(HolderPosition::Unknown);
        };
        let is_news = terminal.evidence.sighting.is_none_or(|it| {
            !it.is_home
                && (self.is_home(slot, network) || !it.is_owners && self.is_owners_network(slot, network))
        });
        (is_news || self.owners_move(slot, terminal.place, network).is_some()).then_some(terminal.place)
    }

    /// `None` if a known terminal is at a home, or if homes no longer matter.
    fn since_unknown_use_of_home(&self, slot: Slot) -> Option<u64> {
        (self.follows_evidence(slot) && self.active_at_home(slot) == 0)
            .then(|| self.stamp.millis_since(self.course(slot).home_used_at))
    }

    /// Many copies can push the owner's session out, and use up the re-keys. The owner then depends on its earlier token.
    pub(super) fn may_have_untracked_owner(&self, slot: Slot) -> bool {
        self.since_unknown_use_of_home(slot).is_some_and(|millis| millis < 3 * MINUTE_MILLIS)
    }

    /// Follows the terminal that a home has identified, so that it is recognized after a reset and in the next dispute.
    fn owners_move(&self, slot: Slot, position: HolderPosition, network: &Network) -> Option<AddressUpdate> {
        let incidents = &self.records.get(slot)?.incidents;
        let is_owner = position == HolderPosition::Primary
            && self.ownership(slot) == Ownership::Decided(Basis::Home)
            && incidents.contest.evidence.location() == Location::Home
            && !self.is_home(slot, network)
            && self
                .active_terminals(slot)
                .iter()
                .all(|it| it.place == position || !it.evidence.is_seen_at_home());
        incidents.service_addresses.update_for_owner(*network, self.stamp).filter(|_| is_owner)
    }

    /// Empty unless this is an open clone flag.
    pub(crate) fn terminal_locations(&self, flag: u32) -> Vec<TerminalLocation> {
        if legacy::keeps_no_evidence(self) {
            return Vec::new();
        }
        let slot = self.subject_of(flag).and_then(|subject| self.slot_of_subject(&subject));
        let slot = slot.filter(|slot| self.open_clone(*slot) == Some(flag));
        slot.iter().flat_map(|slot| self.claimants(*slot)).filter_map(|it| it.location()).collect()
    }

    /// Whether a decision may depend on where the device's terminals play.
    pub(crate) fn needs_locations(&self, slot: Slot) -> bool {
        !legacy::keeps_no_evidence(self) && self.is_contested(slot)
            || self
                .records
                .get(slot)
                .is_some_and(|it| it.incidents.contest.evidence.code_entered_at > Timestamp::ZERO)
    }
}

impl Step<'_> {
    /// Stores the login network as a service address. It runs before anything else is learned about the device's networks.
    pub(crate) fn keep_login_network(&mut self, slot: Slot) {
        if legacy::learns_no_homes(self.state) {
            return;
        }
        if let Some(Cow::Owned(addresses)) = self.state.addresses(slot) {
            self.change_addresses(slot, |known| *known = addresses);
        }
    }

    /// A login during a dispute may be a copy's, so it gives no home to a device whose networks were erased.
    pub(crate) fn distrust_disputed_login(&mut self, slot: Slot) {
        let has_none =
            self.state.records.get(slot).is_some_and(|it| it.incidents.service_addresses.is_empty());
        if has_none && self.state.is_contested(slot) {
            self.forget_homes(slot);
        }
    }

    /// A network becomes a home only after a day without a fork, so a copy cannot make one while its original is in use.
    pub(crate) fn restart_new_homes(&mut self, slot: Slot) {
        if legacy::learns_no_homes(self.state) {
            return;
        }
        self.keep_login_network(slot);
        self.change_addresses(slot, ServiceAddresses::restart_candidates);
    }

    /// What was decided under the device's former license does not apply to its new one.
    pub(crate) fn begin_license(&mut self, slot: Slot) {
        if legacy::reserves_for_code_forever(self.state) {
            return;
        }
        self.forget_homes(slot);
        self.state.set_code_branch(slot, None);
    }

    /// The device has another license or customer, for whom its past is no evidence.
    pub(crate) fn forget_homes(&mut self, slot: Slot) {
        if legacy::learns_no_homes(self.state) {
            return;
        }
        let Some(row) = self.state.rows.get(slot) else { return };
        let now = self.now;
        // The last login may have been a copy's, and then only proofs can make its network a home.
        let is_doubtful = row.places.uses_other(now) || self.state.is_contested(slot);
        let login =
            row.places.stay().filter(|(_, since)| is_doubtful || now.millis_since(*since) > HOUR_MILLIS);
        let none = ServiceAddresses::EMPTY;
        let mut addresses = login.map(|(network, _)| none.with_login(network, now, now)).unwrap_or_default();
        if is_doubtful {
            addresses.restart_candidates();
        }
        self.change_addresses(slot, |known| *known = addresses);
    }

    /// Writing to `incidents` allocates them, so this writes only a change.
    pub(super) fn change_addresses(&mut self, slot: Slot, change: impl FnOnce(&mut ServiceAddresses)) {
        let Some(before) = self.state.records.get(slot).map(|it| &it.incidents.service_addresses) else {
            return;
        };
        let mut after = before.clone();
        change(&mut after);
        if after != *before
            && let Some(record) = self.state.records.get_mut(slot)
        {
            record.incidents.service_addresses = after;
        }
    }

    /// The owner's session has forked, or another terminal is at the home, so the one that moved may have been a copy.
    pub(super) fn forget_owners_moves(&mut self, slot: Slot, since: Timestamp) {
        if self.state.ownership(slot) != Ownership::Decided(Basis::Home) {
            return;
        }
        let since = since.max(self.state.course(slot).began);
        self.change_addresses(slot, |known| known.forget_owners_moves(since));
        let terminals = self.state.claimants(slot).into_iter();
        let located = terminals.filter_map(|it| Some((it.place, it.evidence.sighting?)));
        for (position, sighting) in Vec::from_iter(located) {
            let is_owners = self.state.is_owners_network(slot, &sighting.network);
            if let Some(evidence) = self.state.evidence_mut(slot, position) {
                evidence.sighting = Some(Sighting { is_owners, ..sighting });
            }
        }
    }

    /// Records where a terminal has used its own token, or that an unknown one plays at a home.
    pub(crate) fn locate(&mut self, slot: Slot, position: HolderPosition, seen: &AddressSeen) {
        if position == HolderPosition::Unknown {
            let now = self.now;
            self.change_course(slot, |course| course.home_used_at = now);
            // It may be waiting for a re-key.
            self.state
                .records
                .get_mut(slot)
                .into_iter()
                .for_each(|it| it.incidents.rekeyed_at = Timestamp::ZERO);
            return;
        }
        let network = *seen.address.as_bytes();
        let facts = self.networks.get(&seen.address).copied().unwrap_or_default();
        if let Some(update) = self.state.owners_move(slot, position, &network) {
            self.change_addresses(slot, |known| known.apply(&update));
        }
        let is_home = self.state.is_home(slot, &network);
        if is_home && position != HolderPosition::Primary {
            self.forget_owners_moves(slot, Timestamp::ZERO);
        }
        let is_owners = self.state.is_owners_network(slot, &network);
        let Some(evidence) = self.state.evidence_mut(slot, position) else { return };
        if !evidence.is_seen_at_home() {
            evidence.sighting = Some(Sighting { network, facts, is_home, is_owners });
        }
        let has_code = evidence.code_entered_at > Timestamp::ZERO;
        self.device_changed(slot);
        if has_code && is_home {
            self.accept_code_at_home(slot, position);
        }
        if !self.state.is_contested(slot) {
            self.state.evidence_mut(slot, position).into_iter().for_each(|it| *it = Evidence::NONE);
        }
        self.review_dispute(slot);
    }
}
