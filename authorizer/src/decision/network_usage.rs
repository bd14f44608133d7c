//! Counts the networks from which one device is used at the same time.

use super::network::Network;
use crate::config::Config;
use smallvec::SmallVec;

/// A network is remembered for at least this many seconds after its last use.
const NETWORK_SECONDS: u32 = 120;
/// The number of networks that are tracked above the limit. Tracking more would add nothing to a report.
const NETWORKS_BEYOND_LIMIT: usize = 8;
/// A request whose end is unknown counts for this many reports, which is enough for the default rules to raise a flag.
pub(super) const OPEN_ENDED_REPORTS: u32 = 5;
/// A terminal on a mobile link may get a new address for each request, so such requests have a higher limit.
const OPEN_ENDED_BEYOND_LIMIT: u32 = 4;

#[derive(Default)]
pub(super) struct NetworkUsage(SmallVec<NetworkUse, 1>);

/// Times are seconds since 1970.
struct NetworkUse {
    network: Network,
    first: u32,
    last: u32,
    is_interrupted: bool,
}

impl NetworkUse {
    /// Nothing shows that the client has left: it only started a response, which may be endless, or the stream limit cut it off.
    fn is_open_ended(&self) -> bool {
        self.is_interrupted || self.first.abs_diff(self.last) <= 1
    }
}

impl NetworkUsage {
    pub(super) fn record(&mut self, network: Network, now: u32, config: &Config) {
        self.0.retain(|known| {
            let age = known.last.abs_diff(now);
            age <= NETWORK_SECONDS
                || known.is_open_ended() && age <= OPEN_ENDED_REPORTS * config.report_interval
        });
        if let Some(known) = self.0.iter_mut().find(|known| known.network == network) {
            let first = if known.last.abs_diff(now) <= NETWORK_SECONDS { known.first } else { now };
            *known = NetworkUse { network, first, last: now, is_interrupted: false };
        } else if self.0.len() < config.limits.networks.per_device as usize + NETWORKS_BEYOND_LIMIT {
            self.0.reserve_exact(1);
            self.0.push(NetworkUse { network, first: now, last: now, is_interrupted: false });
        }
    }

    /// Records that a stream to this network was replaced by a newer one.
    pub(super) fn interrupt(&mut self, network: Network) {
        self.0
            .iter_mut()
            .filter(|known| known.network == network)
            .for_each(|known| known.is_interrupted = true);
    }

    /// The number of networks, if it is above the limit. Open-ended requests have their own, earlier start time.
    pub(super) fn above(&self, limit: u32, since: u32, open_ended_since: u32) -> Option<u32> {
        let open_ended =
            count(self.distinct().filter(|known| known.is_open_ended() && known.last >= open_ended_since));
        let open_ended = Some(open_ended).filter(|count| *count > limit + OPEN_ENDED_BEYOND_LIMIT);
        self.concurrent(since).filter(|count| *count > limit).max(open_ended)
    }

    /// The networks to count. If one address pool explains all IPv4 networks, they count as one.
    fn distinct(&self) -> impl Iterator<Item = &NetworkUse> {
        let v4 = || self.0.iter().map(|known| known.network).filter(|network| !network.is_v6());
        let pool = v4().min().filter(|lowest| v4().all(|network| lowest.is_near(network)));
        self.0
            .iter()
            .filter(move |known| known.network.is_v6() || pool.is_none_or(|lowest| known.network == lowest))
    }

    /// The most networks that were in use at the same moment, among those that were used since `since`. A terminal that moves
    /// from network to network uses one at a time.
    fn concurrent(&self, since: u32) -> Option<u32> {
        let recent = || self.distinct().filter(|known| known.last >= since);
        let in_use_at = |moment| count(recent().filter(|known| (known.first..known.last).contains(&moment)));
        recent().map(|known| in_use_at(known.first)).max()
    }
}

fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}
