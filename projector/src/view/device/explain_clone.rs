//! Explains a device whose identity several terminals use.

use super::DeviceView;
use super::explain::Diagnosis;
use crate::apply::clones::ownership::{Ownership, Stage};
use crate::state::holder::ChallengeResult;
use crate::view::advice::{Advice, Reason};
use crate::view::explanation::HolderView;
use crate::view::legacy;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::vocabulary::shared::Factor;

impl DeviceView<'_> {
    /// The device has an open `clone` flag, but is not restricted yet.
    pub(super) fn cloned(&self) -> Diagnosis {
        let device = self.id();
        if self.state.lacks_code(self.handle) {
            return Diagnosis::new(Reason::Cloned, self.by_support());
        }
        let asking = self.state.open_clone(self.handle).and_then(|flag| self.state.case_of_flag(flag));
        if let Some((until, (case, _))) = self.state.undecided(&FlagSubject::Device(device)).zip(asking) {
            let advice = Advice::EnterCodeOrApprove { case: CaseNumber::of(case), until };
            return Diagnosis::new(Reason::ClonedWithoutChallenges, advice);
        }
        let is_tied = matches!(
            self.state.ownership(self.handle),
            Ownership::Disputed(Stage::AwaitsCode { .. } | Stage::Inconclusive)
        );
        if is_tied && !legacy::restricts_tied_terminals(self.state) {
            return Diagnosis::new(Reason::ClonedUndecided, self.by_code());
        }
        if let Ownership::Disputed(Stage::AwaitsCode { until }) = self.state.ownership(self.handle) {
            return Diagnosis::new(Reason::ClonedAwaitingCode { until }, self.by_code());
        }
        let asks_code = self
            .state
            .challenge_at(self.handle)
            .filter(|asked| asked.judged == ChallengeResult::NotYet && asked.factors.has(Factor::Code));
        if let Some(asked) = asks_code {
            return Diagnosis::new(Reason::ClonedAskedForCode { until: asked.until() }, self.by_code());
        }
        let spares_owner = self.state.ownership(self.handle).spares_primary();
        Diagnosis::new(Reason::Cloned, Advice::ChallengeOrRestrict { device, spares_owner })
    }

    /// How the owner of a cloned identity regains service. The caller may have the copy, so the first step is the check
    /// that only the owner can pass.
    pub(super) fn by_code(&self) -> Advice {
        if self.state.lacks_code(self.handle) {
            return self.by_support();
        }
        let was_asked = |holder: &HolderView| {
            holder.asked.contains(&Factor::Code) || holder.proven.contains(&Factor::Code)
        };
        let prompts = self.asks(self.epoch()).has(Factor::Code) || self.holders().iter().any(was_asked);
        Advice::EnterCode { device: self.id(), license: self.license(), needs_challenge: !prompts }
    }

    /// Like [`Self::by_code`], for a customer who has no code, or one that others may know.
    pub(super) fn by_support(&self) -> Advice {
        Advice::VerifyOwner {
            device: self.id(),
            license: self.license(),
            has_code: !self.state.lacks_code(self.handle),
            needs_epoch: self.open_clone(),
        }
    }
}
