//! Records the network that a device connects from, and signals when it changes.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::rules::signal::{Detail, NetworkChangeKind, Signal, SignalKind};
use crate::state::index::Index;
use crate::state::networks::Network;
use events::ids::AddressDigest;
use events::limits::USAGE_ENTRIES_MAX;
use events::vocabulary::network::NetworkFacts;
use events::vocabulary::{ConnectionSeen, NetworksDescribed};

impl Step<'_> {
    pub(crate) fn networks_described(&mut self, event: &NetworksDescribed) -> Outcome {
        if event.entries.len() > USAGE_ENTRIES_MAX || legacy::refuses_network_facts(self.state) {
            return Outcome::Declined(Decline::Malformed);
        }
        self.networks.extend(event.entries.iter().map(|entry| (entry.address, entry.facts)));
        Outcome::Accepted
    }

    pub(crate) fn connection_seen(&mut self, event: &ConnectionSeen) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        if *self.state.row(handle).places.here() != event.network {
            self.keep_login_network(handle);
        }
        let row = self.state.row_mut(handle);
        let [left, reached] = [*row.places.here(), event.network]
            .map(|network| (network != Network::default()).then_some(network));
        let is_return = row.places.includes(&event.network) == Some(true);
        row.places.arrive(event.network, self.now);
        Index::recount(&mut self.state.index.addresses, left, reached);
        self.distrust_disputed_login(handle);
        let before = self.state.facts_at(handle).network;
        let now = self.networks.get(&AddressDigest::from_bytes(event.network)).copied().unwrap_or_default();
        if left == reached {
            // Only the database has changed.
            self.state.set_network_facts(handle, now.or(before));
        } else {
            self.state.set_network_facts(handle, now);
            let change = left.map_or(NetworkChangeKind::First, |_| difference(before, now));
            let signal =
                Signal::of_device(SignalKind::NetworkChanged, event.device).with(Detail::Network(change));
            let signal = self.state.with_inferred_line(handle, is_return, signal);
            self.signal(Signal { source: Some(event.source.clone()), ..signal });
        }
        Outcome::Accepted
    }
}

fn difference(before: NetworkFacts, now: NetworkFacts) -> NetworkChangeKind {
    let is_other_country = before.country.zip(now.country).is_some_and(|(before, now)| before != now);
    match before.asn.zip(now.asn).map(|(before, now)| before != now) {
        // A new country at the same provider is more often a corrected database than a journey.
        Some(true) | None if is_other_country => NetworkChangeKind::Country,
        Some(true) => NetworkChangeKind::Provider,
        Some(false) | None => NetworkChangeKind::Address,
    }
}
