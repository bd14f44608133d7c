//! Pagination for the device and license lists, with filters, sort orders and `changed_since`.
//!
//! The state is read in chunks, and the projector applies entries in between. In the default order (by item number), a
//! page starts where the previous one ended. In any other order, each page scans all items and keeps the first ones
//! after its cursor.

use crate::api::ApiState;
use crate::api::http::cursor::{ListPosition, PageRequest};
use events::time::Timestamp;
use nodes_api::Cursor;
use projector::Projector;
use std::collections::BTreeMap;

/// Items examined per read of the projector, whether or not they match.
pub(in crate::api) const LOOKED_AT_MAX: usize = 4_000;
/// The maximum number of reads for a page in the default order, enough to scan a quarter of a million items for a rare
/// match.
const PARTS_OF_A_PAGE: usize = 64;

/// An accessor for a property of the item with this number.
pub(in crate::api) type Of<T> = fn(&Projector, u32) -> T;

pub(in crate::api) struct Listing {
    pub(in crate::api) ask: PageRequest<ListPosition>,
    /// The projector's log time when `count` and `among` were read.
    pub(in crate::api) stamp: Timestamp,
    /// How many items there are.
    pub(in crate::api) count: u32,
    /// The only items that can match, if an index provides them.
    pub(in crate::api) among: Option<Vec<u32>>,
    /// The sort key, or `None` to sort by item number.
    pub(in crate::api) key: Option<Of<u64>>,
    pub(in crate::api) descending: bool,
    pub(in crate::api) changed_since: Option<Timestamp>,
    /// Returns when an item last changed. `None` means unknown, which counts as changed.
    pub(in crate::api) changed_at: Of<Option<Timestamp>>,
}

pub(in crate::api) struct ListedPage<T> {
    pub(in crate::api) items: Vec<T>,
    pub(in crate::api) next: Option<Cursor>,
    pub(in crate::api) as_of: Option<Timestamp>,
}

impl Listing {
    /// Builds one page. `wanted` returns the item with a given number if it matches the other filters.
    pub(in crate::api) async fn page<T>(
        mut self,
        state: &ApiState,
        wanted: impl Fn(&Projector, u32) -> Option<T>,
    ) -> ListedPage<T> {
        let (limit, is_sorted) = (self.ask.limit, self.key.is_some());
        let mut numbers = self.numbers().peekable();
        let mut found = BTreeMap::new();
        for part in 1.. {
            state.read(|projector| {
                for at in numbers.by_ref().take(LOOKED_AT_MAX) {
                    let rank = self.rank(projector, at);
                    let is_beyond =
                        found.len() > limit && found.last_key_value().is_some_and(|(last, _)| *last < rank);
                    if rank >= self.ask.from.rank && !is_beyond && self.has_changed(projector, at) {
                        found.extend(wanted(projector, at).map(|item| (rank, item)));
                    }
                    // Keep one extra item, at which the next page starts.
                    if found.len() > limit + 1 {
                        found.pop_last();
                    }
                    if !is_sorted && found.len() == limit {
                        break;
                    }
                }
            });
            if numbers.peek().is_none() || !is_sorted && (found.len() == limit || part == PARTS_OF_A_PAGE) {
                break;
            }
            tokio::task::yield_now().await;
        }
        let next = match found.len() > limit {
            true => found.pop_last().map(|(rank, _)| rank),
            false => numbers.peek().map(|at| (0, self.turned(*at))),
        };
        let as_of = self.as_of();
        let next =
            next.map(|rank| self.ask.next(ListPosition { rank, as_of: as_of.unwrap_or(Timestamp::ZERO) }));
        ListedPage { items: found.into_values().collect(), next, as_of }
    }

    /// Any change missing from these pages has this time or a later one, even if a lagging node served one of them.
    fn as_of(&self) -> Option<Timestamp> {
        let earlier = Some(self.ask.from.as_of).filter(|earlier| *earlier != Timestamp::ZERO);
        self.changed_since.map(|_| earlier.map_or(self.stamp, |earlier| earlier.min(self.stamp)))
    }

    /// The item numbers to examine.
    fn numbers(&mut self) -> Box<dyn Iterator<Item = u32> + Send> {
        let first = if self.key.is_some() { 0 } else { self.ask.from.rank.1 };
        match self.among.take() {
            Some(mut among) => {
                among.retain(|at| self.turned(*at) >= first);
                among.sort_unstable_by_key(|at| self.turned(*at));
                among.dedup();
                Box::new(among.into_iter())
            }
            None if self.descending => Box::new((0..self.count.min((!first).saturating_add(1))).rev()),
            None => Box::new(first..self.count),
        }
    }

    fn rank(&self, projector: &Projector, at: u32) -> (u64, u32) {
        let key = self.key.map(|key| key(projector, at));
        (key.map_or(0, |key| self.turned(key)), self.turned(at))
    }

    /// Inverts `number` for a descending list, so that the result always ascends along the list.
    fn turned<N: std::ops::Not<Output = N>>(&self, number: N) -> N {
        if self.descending { !number } else { number }
    }

    fn has_changed(&self, projector: &Projector, at: u32) -> bool {
        self.changed_since
            .is_none_or(|since| (self.changed_at)(projector, at).is_none_or(|changed| changed >= since))
    }
}
