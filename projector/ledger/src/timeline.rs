//! The result: what a license has at each time.

use std::ops::Range;

/// Segments without gaps, from the opening of the account to [`NEVER`](crate::NEVER).
#[derive(Clone, Debug)]
pub struct Timeline<P> {
    segments: Vec<Segment<P>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment<P> {
    pub time: Range<u64>,
    /// In unpaid time, those that the license had last.
    pub plans: Plans<P>,
    pub source: Source,
    /// The credit at its start.
    pub credit_millis: u64,
}

/// A license has the entitlements of all of these. At least one list has a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plans<P> {
    pub paid: Vec<P>,
    /// Those of trials, goodwill and add-ons.
    pub added: Vec<P>,
}

/// Why a segment has service, or has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Period,
    Trial,
    Goodwill,
    /// A short gap before a period.
    Gap,
    Credit,
    /// A pause turns a period into credit.
    Saved,
    /// Credit waits for the end of a pause or a cancellation.
    Waiting,
    Unpaid,
}

impl Source {
    /// Whether paid time is being used.
    #[must_use]
    pub const fn is_served(self) -> bool {
        !matches!(self, Source::Saved | Source::Waiting | Source::Unpaid)
    }
}

impl<P> Plans<P> {
    /// The first one names the license's plan.
    pub fn iter(&self) -> impl Iterator<Item = &P> {
        self.paid.iter().chain(&self.added)
    }
}

impl<P: Clone + PartialEq> Timeline<P> {
    pub(crate) fn new(segments: Vec<Segment<P>>) -> Self {
        Timeline { segments }
    }

    /// The segment that contains this time, and all later ones.
    #[must_use]
    pub fn since(&self, time: u64) -> &[Segment<P>] {
        &self.segments[self.segments.partition_point(|segment| segment.time.end <= time)..]
    }

    /// What the license has during a time. Neighbors that differ only in their credit are joined, and state none.
    #[must_use]
    pub fn outline(&self, time: Range<u64>) -> Vec<Segment<P>> {
        let mut outline = Vec::<Segment<P>>::new();
        for segment in self.since(time.start).iter().take_while(|it| it.time.start < time.end) {
            let part = segment.time.start.max(time.start)..segment.time.end.min(time.end);
            match outline.last_mut() {
                Some(last) if (&last.plans, last.source) == (&segment.plans, segment.source) => {
                    last.time.end = part.end;
                }
                _ => outline.push(Segment { time: part, credit_millis: 0, ..segment.clone() }),
            }
        }
        outline
    }

    /// The credit that is left at a time.
    #[must_use]
    pub fn credit_millis(&self, time: u64) -> u64 {
        let Some(segment) = self.since(time).first() else { return 0 };
        let passed = time.saturating_sub(segment.time.start);
        match segment.source {
            Source::Credit => segment.credit_millis.saturating_sub(passed),
            Source::Saved => segment.credit_millis.saturating_add(passed),
            _ => segment.credit_millis,
        }
    }
}
