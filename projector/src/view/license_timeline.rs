//! What a license has from now on.

use super::legacy;
use crate::apply::licensing::timeline::BasePlan;
use crate::apply::projector::Projector;
use crate::state::ledger::Ledger;
use crate::state::license::License;
use events::time::Timestamp;
use projector_ledger::{NEVER, Source};
use serde::{Deserialize, Serialize};

/// A time in which a license has one plan, for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct SegmentView {
    pub starts: Timestamp,
    /// Null if it has no end.
    pub until: Option<Timestamp>,
    pub plan: String,
    /// Those of the plan, and of trials and goodwill, without the add-ons.
    pub entitlements: Vec<String>,
    /// `period`, `credit`, `trial`, `goodwill`, `gap` or `grace`; or, without service, `paused` or `unpaid`. Other holds
    /// do not show here. Later versions may add more.
    pub why: String,
}

impl Projector {
    pub(super) fn segments(
        &self,
        license: &License,
        ledger: &Ledger,
        grace_until: Option<Timestamp>,
    ) -> Vec<SegmentView> {
        let state = &self.state;
        let Some(timeline) = state.timeline(license, ledger).filter(|_| !legacy::infers_plans(state)) else {
            return Vec::new();
        };
        let now = state.stamp.as_millis();
        let ends = ledger.cancellation_date().map_or(NEVER, Timestamp::as_millis).max(now);
        let grace_ends = grace_until.map_or(now, Timestamp::as_millis).clamp(now, ends);
        let parts = [(now..grace_ends, "grace"), (grace_ends..ends, "unpaid")];
        let mut segments = Vec::<SegmentView>::new();
        for (time, unpaid) in parts.into_iter().filter(|(time, _)| !time.is_empty()) {
            for segment in timeline.outline(time) {
                let BasePlan { name, entitlements } = BasePlan::of_all(&segment.plans);
                let until = (segment.time.end != NEVER).then_some(Timestamp::from_millis(segment.time.end));
                let why = match segment.source {
                    Source::Period => "period",
                    Source::Trial => "trial",
                    Source::Goodwill => "goodwill",
                    Source::Gap => "gap",
                    Source::Credit => "credit",
                    Source::Saved | Source::Waiting => "paused",
                    Source::Unpaid => unpaid,
                };
                match segments.last_mut() {
                    Some(last)
                        if (&*last.why, &last.plan, &last.entitlements) == (why, &name, &entitlements) =>
                    {
                        last.until = until;
                    }
                    _ => {
                        let starts = Timestamp::from_millis(segment.time.start);
                        segments.push(SegmentView {
                            starts,
                            until,
                            plan: name,
                            entitlements,
                            why: why.to_owned(),
                        });
                    }
                }
            }
        }
        while segments.pop_if(|last| last.why == "unpaid").is_some() {}
        segments
    }
}
