//! Judges a disaster drill from the outside. It knows what clients were told and what commands printed, and nothing about
//! generations or statements.

use events::ids::LogIndex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

pub const STOPS_WITHIN: Duration = Duration::from_secs(5);

/// A sale that a site confirmed to a client.
pub struct ConfirmedSale {
    pub site: usize,
    pub name: String,
    pub index: LogIndex,
    pub sent_at: Instant,
    pub confirmed_at: Instant,
}

/// What was observed about a site that a recovery replaced.
pub struct ReplacedSite {
    /// Sales that were confirmed before this time are in a backup.
    pub backed_up_at: Instant,
    pub lost_at: Instant,
    /// The recovery point that the restore reported.
    pub kept_through: LogIndex,
    /// When both it and its successor had reached NATS.
    pub met_at: Option<Instant>,
    /// Its log time, heartbeat count and webhook count, sampled after it should have stopped.
    pub activity: Vec<[u64; 3]>,
    /// The output of `backup fence writes`.
    pub listed: BTreeSet<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Violation {
    NotObserved { site: usize },
    StillActive { site: usize },
    ConfirmedLate { sale: String },
    LostAlthoughBackedUp { sale: String },
    LostSilently { sale: String },
    ListedAlthoughPresent { sale: String },
    NeverSoldInProduction { sale: String },
}

/// `present` are the sales in the final cluster.
pub fn check(
    sales: &[ConfirmedSale],
    replaced: &BTreeMap<usize, ReplacedSite>,
    present: &BTreeSet<String>,
) -> Vec<Violation> {
    let mut found = Vec::new();
    for (&site, old) in replaced {
        if old.met_at.is_none() || old.activity.len() < 2 {
            found.push(Violation::NotObserved { site });
        } else if old.activity.iter().any(|sample| *sample != old.activity[0]) {
            found.push(Violation::StillActive { site });
        }
        let both = old.listed.intersection(present).cloned();
        found.extend(both.map(|sale| Violation::ListedAlthoughPresent { sale }));
    }
    let rehearsed = present.iter().filter(|name| name.starts_with("rehearsal")).cloned();
    found.extend(rehearsed.map(|sale| Violation::NeverSoldInProduction { sale }));
    for ConfirmedSale { site, name, index, sent_at, confirmed_at } in sales {
        let (sale, old) = (name.clone(), replaced.get(site));
        found.push(match old {
            Some(old) if old.met_at.is_some_and(|met| *confirmed_at > met + STOPS_WITHIN) => {
                Violation::ConfirmedLate { sale }
            }
            _ if present.contains(name) => continue,
            Some(old) if *confirmed_at < old.backed_up_at => Violation::LostAlthoughBackedUp { sale },
            // A restore cannot report the sales that a site confirms after it has returned.
            Some(old)
                if (*index > old.kept_through && *sent_at < old.lost_at) || old.listed.contains(name) =>
            {
                continue;
            }
            _ => Violation::LostSilently { sale },
        });
    }
    found
}
