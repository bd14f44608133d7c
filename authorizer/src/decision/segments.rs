//! Counts the addresses that fetch the same media segment with one device's tokens.
//!
//! One terminal fetches a segment once, from however many addresses it plays. Homes that watch the same channel each fetch it,
//! even if they are in one address pool.

use super::refusal::Refusal;
use crate::config::NormalizedPath;
use smallvec::SmallVec;
use std::collections::VecDeque;

const EXTENSIONS: [&str; 12] =
    [".ts", ".m4s", ".mp4", ".m4v", ".m4a", ".cmfv", ".cmfa", ".webm", ".aac", ".ac3", ".ec3", ".mp3"];
/// A segment is forgotten after this many seconds without a request.
const SEGMENT_SECONDS: u32 = 60;
const SEGMENTS_MAX: usize = 64;
/// A retry, or a recording beside the picture, explains two addresses.
const CROWD: usize = 3;
const ADDRESSES_MAX: usize = 16;
/// A report needs this many new segments with a crowd. A file or an endless stream is only one.
const CROWDED_MIN: u32 = 2;
/// It also needs them to be this fraction of the new segments, which the retries on a bad link are not.
const CROWDED_ONE_IN: u32 = 3;

#[derive(Default)]
pub(super) struct Segments {
    /// Oldest first.
    recent: VecDeque<Segment>,
    window: Window,
}

/// Since the last report.
#[derive(Default)]
struct Window {
    segments: u32,
    crowded: u32,
    addresses: usize,
}

#[derive(Default)]
struct Segment {
    name: u64,
    used: u32,
    addresses: SmallVec<u64, CROWD>,
    /// The request that has taken the seat for an address other than the renewing one.
    guest: Option<Fetch>,
}

#[derive(Clone, Copy)]
pub(super) struct Fetch {
    /// A keyed hash.
    pub address: u64,
    /// Its token was requested from this address.
    pub is_renewer: bool,
    /// When its token was issued.
    pub issued: u32,
}

pub(super) fn is_segment(path: &NormalizedPath<'_>) -> bool {
    EXTENSIONS.iter().any(|extension| path.ends_with(extension))
}

impl Segments {
    /// A confined device's segment goes to the renewing address and to one other. A newer token takes that seat, so a
    /// terminal that plays from another address than it renews from gets it back with one renewal.
    pub(super) fn seat(&mut self, name: u64, fetch: Fetch, now: u32) -> Result<(), Refusal> {
        let guest = &mut self.segment(name, now).guest;
        match guest {
            _ if fetch.is_renewer => {}
            Some(seated) if seated.issued >= fetch.issued => {
                return (seated.address == fetch.address).ok_or(Refusal::WrongNetwork);
            }
            _ => *guest = Some(fetch),
        }
        Ok(())
    }

    pub(super) fn count(&mut self, name: u64, address: u64, now: u32) {
        let addresses = &mut self.segment(name, now).addresses;
        if addresses.len() < ADDRESSES_MAX && !addresses.contains(&address) {
            addresses.push(address);
            let count = addresses.len();
            self.window.crowded += u32::from(count == CROWD);
            self.window.addresses = self.window.addresses.max(count);
        }
    }

    /// Ends a reporting window. Returns the most addresses of one segment, if several homes have watched the same channel.
    pub(super) fn take_crowd(&mut self, now: u32) -> Option<u32> {
        self.forget_old(now);
        let Window { segments, crowded, addresses } = std::mem::take(&mut self.window);
        (crowded >= CROWDED_MIN && crowded >= segments / CROWDED_ONE_IN).then_some(addresses as u32)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.recent.is_empty()
    }

    fn forget_old(&mut self, now: u32) {
        self.recent.retain(|segment| segment.used.abs_diff(now) <= SEGMENT_SECONDS);
    }

    fn segment(&mut self, name: u64, now: u32) -> &mut Segment {
        self.forget_old(now);
        let at = self.recent.iter().rposition(|segment| segment.name == name).unwrap_or_else(|| {
            if self.recent.len() == SEGMENTS_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back(Segment { name, ..Segment::default() });
            self.window.segments = self.window.segments.saturating_add(1);
            self.recent.len() - 1
        });
        let segment = &mut self.recent[at];
        segment.used = now;
        segment
    }
}
