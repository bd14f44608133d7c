//! Read models for activation codes, code batches and reseller totals.

use super::api_types::{CodeBatchView, CodeState};
use crate::apply::projector::Projector;
use crate::state::license::{CodeBatch, CodeStatus, NO_DEVICE};
use crate::text::names::same;
use events::ids::{CodeBatchId, CodeDigest, LicenseId, Slot};
use events::vocabulary::description::Subject;
use events::vocabulary::license::Plan;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The codes issued to one reseller. Codes for the remaining time of a license are not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ResellerView {
    pub reseller: String,
    pub batches: u32,
    pub issued: u64,
    pub used: u64,
    pub void: u64,
    /// Empty if its tokens have no limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quotas: Vec<super::QuotaView>,
}

/// How a sold code was used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CodeUse {
    Created(LicenseId),
    Extended(LicenseId),
}

impl ResellerView {
    pub fn add(&mut self, batch: &CodeBatchView) {
        if batch.kind.is_sold() {
            self.batches += 1;
            self.issued += u64::from(batch.issued);
            self.used += u64::from(batch.used);
            self.void += u64::from(batch.void);
        }
    }

    #[must_use]
    pub const fn unused(&self) -> u64 {
        self.issued.saturating_sub(self.used + self.void)
    }
}

impl CodeBatchView {
    #[must_use]
    pub const fn unused(&self) -> u32 {
        self.issued.saturating_sub(self.used + self.void)
    }
}

impl Projector {
    #[must_use]
    pub fn code(&self, digest: &CodeDigest) -> CodeState {
        match self.state.code(digest).map(|code| code.status) {
            None => CodeState::Unknown,
            Some(CodeStatus::Unused) => CodeState::Unused,
            Some(CodeStatus::Void | CodeStatus::Replaced(_)) => CodeState::Void,
            Some(CodeStatus::Used(at) | CodeStatus::ToppedUp(at)) => {
                match (self.state.licenses.get(at), self.state.id_of_license(at)) {
                    (Some(license), Some(id)) => CodeState::Used { license: id, slot: license.slot },
                    _ => CodeState::Unknown,
                }
            }
        }
    }

    /// `None` for an unused code. A reissue does not change the result.
    #[must_use]
    pub fn code_use(&self, digest: &CodeDigest) -> Option<CodeUse> {
        match self.state.code(digest)?.status {
            CodeStatus::Used(at) | CodeStatus::Replaced(at) => {
                self.state.id_of_license(at).map(CodeUse::Created)
            }
            CodeStatus::ToppedUp(at) => self.state.id_of_license(at).map(CodeUse::Extended),
            CodeStatus::Unused | CodeStatus::Void => None,
        }
    }

    /// The license that this code belongs to, if it has no device.
    #[must_use]
    pub fn unattached_license_of(&self, digest: &CodeDigest) -> Option<LicenseId> {
        let at = self.state.resolve_license(Subject::Code(digest))?;
        self.state
            .id_of_license(at)
            .filter(|_| self.state.licenses.get(at).is_some_and(|it| it.slot == NO_DEVICE))
    }

    #[must_use]
    pub fn is_restorable(&self, digest: &CodeDigest) -> bool {
        self.state.code_at(digest).is_some_and(|at| self.state.restoration(at).is_ok())
    }

    /// The device that most recently refused this unused code because it already has a license.
    #[must_use]
    pub fn typed_at(&self, digest: &CodeDigest) -> Option<Slot> {
        let code = self.state.code_at(digest)?;
        let refusals = self.state.additions.code_history.refused.iter();
        let refusals = refusals.filter(|(slot, (refused, _))| {
            *refused == code
                && self
                    .state
                    .stored_handle(**slot)
                    .is_some_and(|handle| self.state.typed_code(handle).is_some())
        });
        refusals.max_by_key(|(_, (_, at))| *at).map(|(slot, _)| *slot)
    }

    /// The batch that a code belongs to.
    #[must_use]
    pub fn code_batch_of(&self, digest: &CodeDigest) -> Option<CodeBatchView> {
        self.code_batch_numbered(self.state.code(digest)?.batch)
    }

    /// The position of a code in its batch, from 1.
    #[must_use]
    pub fn serial_of(&self, digest: &CodeDigest) -> Option<u32> {
        let at = self.state.code_at(digest)?;
        let batch = self.state.codes.get(at)?.batch;
        let (&(_, first), run) = self.state.index.serials.range((batch, 0)..=(batch, at)).next_back()?;
        Some(run.start + (at - first))
    }

    pub fn code_batches(&self) -> impl Iterator<Item = CodeBatchView> + '_ {
        (0..).map_while(|at| self.code_batch_numbered(at))
    }

    #[must_use]
    pub fn code_batch_count(&self) -> u32 {
        u32::try_from(self.state.code_batches.len()).unwrap_or(u32::MAX)
    }

    #[must_use]
    pub fn code_batch(&self, batch: &CodeBatchId) -> Option<CodeBatchView> {
        self.code_batch_numbered(*self.state.index.code_batches.get(batch)?)
    }

    /// The batch at this position in order of issue.
    #[must_use]
    pub fn code_batch_numbered(&self, at: u32) -> Option<CodeBatchView> {
        let CodeBatch { batch, plan, reseller, issued, used, void, kind, issued_at, .. } =
            self.state.code_batches.get(at)?.clone();
        let reissued = self.state.index.reissued.get(&at).copied().unwrap_or(0);
        let (issued, used) = (issued.saturating_sub(reissued), used.saturating_sub(reissued));
        Some(CodeBatchView { batch, plan, reseller, issued, used, void, kind, issued_at })
    }

    /// The catalog's plan of this name, or else that of the latest codes with it, compared case-insensitively.
    #[must_use]
    pub fn plan_named(&self, name: &str) -> Option<&Plan> {
        let batches = (0..self.code_batch_count()).rev().filter_map(|at| self.state.code_batches.get(at));
        let sold = batches.filter(|batch| batch.kind.is_sold() && same(&batch.plan.name, name));
        // Top-up codes are often issued without entitlements, so they count only if there are no others.
        self.state.known_plan(name).or_else(|| Some(&sold.min_by_key(|batch| batch.kind.is_top_up())?.plan))
    }

    #[must_use]
    pub fn code_count(&self) -> u32 {
        u32::try_from(self.state.codes.len()).unwrap_or(u32::MAX)
    }

    /// The codes of a batch within this range of code numbers. A license is represented by its first code.
    pub fn codes_of_batch(
        &self,
        batch: &CodeBatchId,
        numbers: Range<u32>,
    ) -> impl Iterator<Item = (u32, CodeDigest)> + use<'_> {
        let (state, batch) = (&self.state, self.state.index.code_batches.get(batch).copied());
        let codes = numbers.map_while(|at| Some((at, state.codes.get(at)?)));
        let sold = codes.filter(move |(at, code)| Some(code.batch) == batch && state.code_sold(*at) == *at);
        sold.map(|(at, code)| (at, code.digest))
    }
}
