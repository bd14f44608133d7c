//! What one device may still request: in total, below limited paths, and in channels.

use super::Authorizer;
use super::activity::{Activity, Session};
use super::channels::Channels;
use super::check::enforce;
use super::rate::{Bucket, Rate};
use super::refusal::Refusal;
use crate::config::{Limits, Mode, NormalizedPath, PathLimit};
use events::time::Timestamp;
use std::hash::{BuildHasher as _, Hasher as _};
use std::sync::atomic::{AtomicU64, Ordering};

/// What a request asks for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Target<'a> {
    /// A client may add a header that names another URI, so the limits apply to each.
    pub uris: [Option<&'a [u8]>; 2],
    /// The request was or will be charged by another check.
    pub is_recheck: bool,
    /// It asks for a range that does not begin with the first byte.
    pub is_later_part: bool,
}

#[derive(Default)]
pub(super) struct Allowance {
    requests: Bucket,
    /// Allocated at the first request that such a limit concerns.
    by_path: Option<Box<PathUsage>>,
}

#[derive(Default)]
struct PathUsage {
    /// In the order of `limits.paths`.
    buckets: Vec<Bucket>,
    channels: Channels,
}

impl Allowance {
    /// Call this when `limits.paths` changes.
    pub(super) fn refill_paths(&mut self) {
        self.by_path.iter_mut().for_each(|usage| usage.buckets.clear());
    }
}

/// Counts the limits that one request exceeds.
#[derive(Default)]
struct Verdict {
    is_violation: bool,
    /// What a path or channel limit would have refused, if its mode were not `report`.
    overruled: Option<Refusal>,
}

impl Verdict {
    fn exceeds(&mut self, counter: &AtomicU64, mode: Mode, refusal: Refusal) -> Result<(), Refusal> {
        self.is_violation = true;
        self.overruled = Some(refusal).filter(|it| *it != Refusal::RateLimited);
        counter.fetch_add(1, Ordering::Relaxed);
        enforce(mode, refusal)
    }
}

impl Authorizer {
    /// The names in `limits.channels.plans` that no device has. They may be misspelled.
    #[must_use]
    pub fn unknown_plans(&self) -> Vec<String> {
        let config = self.config();
        config.limits.channels.plans.keys().filter(|name| !self.devices.knows_plan(name)).cloned().collect()
    }

    /// Charges a request to its device's limits. Returns the refusal of a path or channel limit in the mode `report`.
    pub(super) fn charge(
        &self,
        limits: &Limits,
        (activity, session): (&mut Activity, &Session),
        (target, plan): (Target<'_>, &str),
        now: Timestamp,
    ) -> Result<Option<Refusal>, Refusal> {
        if target.is_recheck {
            return Ok(None);
        }
        let allowance = if session.is_exposed {
            &mut activity.rare.get_or_insert_default().exposed_allowance
        } else {
            &mut activity.allowance
        };
        let mut verdict = Verdict::default();
        let mut take = || {
            let limit = limits.requests;
            if !allowance.requests.take(Rate::new(limit.per_second, 1, limit.burst), now) {
                verdict.exceeds(&self.counters.request_violations, limit.mode, Refusal::RateLimited)?;
            }
            if limits.paths.is_empty() && limits.channels.paths.is_empty() {
                return Ok(());
            }
            let paths = target.uris.map(|uri| uri.map(NormalizedPath::of));
            self.charge_prefixes(limits, allowance, &paths, &mut verdict, now)?;
            let limit = &limits.channels;
            for channel in paths.iter().flatten().filter_map(|path| self.channel_of(limits, path)) {
                let count = limit.plans.get(plan).copied().unwrap_or(limit.per_device);
                if !allowance.by_path.get_or_insert_default().channels.follow(
                    channel,
                    count,
                    limit.burst,
                    now,
                ) {
                    verdict.exceeds(
                        &self.counters.channel_violations,
                        limit.mode,
                        Refusal::TooManyChannels,
                    )?;
                }
            }
            Ok(())
        };
        let result = take();
        if verdict.is_violation {
            let violations = activity.violations(session);
            violations.requests = violations.requests.saturating_add(1);
        }
        result.map(|()| verdict.overruled)
    }

    /// Every matching prefix applies. A request that one refuses uses up none of the others.
    fn charge_prefixes(
        &self,
        limits: &Limits,
        allowance: &mut Allowance,
        paths: &[Option<NormalizedPath<'_>>],
        verdict: &mut Verdict,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        let numbered = limits.paths.iter().enumerate();
        let mut matching = numbered
            .filter(|(_, (prefix, _))| paths.iter().flatten().any(|path| prefix.matches(path)))
            .peekable();
        if matching.peek().is_none() {
            return Ok(());
        }
        let rate = |it: &PathLimit| Rate::new(it.per_minute, 60, it.burst.unwrap_or(it.per_minute));
        let buckets = &mut allowance.by_path.get_or_insert_default().buckets;
        buckets.resize(limits.paths.len(), Bucket::default());
        for (at, (_, limit)) in matching.clone() {
            if buckets[at].is_empty(rate(limit), now) {
                let refusal = Refusal::PathLimited { retry_after: 60_u32.div_ceil(limit.per_minute.max(1)) };
                verdict.exceeds(&self.counters.path_violations, limit.mode, refusal)?;
            }
        }
        for (at, (_, limit)) in matching {
            buckets[at].take(rate(limit), now);
        }
        Ok(())
    }

    /// A keyed hash of the channel's name, so that its length does not matter.
    fn channel_of(&self, limits: &Limits, path: &NormalizedPath<'_>) -> Option<u64> {
        let name = limits.channels.paths.iter().find_map(|pattern| pattern.channel_of(path))?;
        let mut hasher = self.hasher.build_hasher();
        name.iter().for_each(|byte| hasher.write_u8(byte.to_ascii_lowercase()));
        Some(hasher.finish())
    }
}
