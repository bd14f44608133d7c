//! Top-ups: the term of a code is added to a license.

use super::legacy;
use super::request::Request;
use crate::apply::clones::holder::Terminal;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::license::{Code, CodeStatus, License};
use crate::state::subscription::{ChangeDetail, TYPED_CODE_KEPT_MILLIS};
use crate::vocabulary::CodeKind;
use events::ids::{BootId, CodeDigest};
use events::time::Timestamp;
use events::vocabulary::TopUpCodesIssued;

impl WorkingState {
    /// The index of a code, if it can extend this license.
    pub(crate) fn top_up_code(&self, license: u32, digest: &CodeDigest) -> Result<u32, Outcome> {
        let code = self.code_at(digest).ok_or(Outcome::Declined(Decline::UnknownCode))?;
        match self.codes.get(code).map(|code| code.status) {
            Some(CodeStatus::Unused) => {}
            Some(CodeStatus::ToppedUp(at)) if at == license => return Err(Outcome::Duplicate),
            Some(CodeStatus::Void | CodeStatus::Replaced(_)) => {
                return Err(Outcome::Declined(Decline::CodeVoid));
            }
            _ => return Err(Outcome::Declined(Decline::CodeUsed)),
        }
        if self.licenses.get(license).is_some_and(|license| license.expires == Timestamp::ZERO) {
            return Err(Outcome::Declined(Decline::LicenseEndless));
        }
        if self.blocks_cards(license) {
            return Err(Outcome::Declined(Decline::LicenseSuspended));
        }
        Ok(code)
    }

    /// Zero means no end time.
    pub(crate) fn term_millis(&self, code: u32) -> u64 {
        let batch = self.codes.get(code).and_then(|code| self.code_batches.get(code.batch));
        batch.map_or(0, |batch| batch.plan.term_seconds.saturating_mul(1_000))
    }

    /// `end`, less the term of a refunded top-up. A license never ends retroactively.
    pub(super) fn end_without_top_up(
        &self,
        at: u32,
        license: &License,
        code: CodeDigest,
        end: Timestamp,
    ) -> Timestamp {
        let earliest = if license.has_ended() { license.expires } else { self.stamp };
        match (end, self.code_at(&code).map_or(0, |code| self.term_millis(code))) {
            (_, 0) => {
                let added = self.changes_of(at).rfind(|change| change.detail == ChangeDetail::TopUp(code));
                added.and_then(|change| change.before).map_or(end, |before| before.expires.max(earliest))
            }
            (Timestamp::ZERO, _) => end,
            (_, term) => Timestamp::from_millis(end.as_millis().saturating_sub(term)).max(earliest),
        }
    }

    /// The license that this code extends if it is entered at this terminal. A top-up code that has no license to
    /// extend acts as an ordinary code.
    pub(crate) fn extended_by(&self, handle: DeviceHandle, code: &CodeDigest) -> Option<u32> {
        let code = self.code(code).filter(|code| code.status == CodeStatus::Unused)?;
        let (batch, at) = (self.code_batches.get(code.batch)?, self.record(handle).license?);
        if self.blocks_cards(at) {
            return None;
        }
        if self.follows_trial(at, batch) {
            return Some(at);
        }
        let license = self.licenses.get(at).filter(|license| license.expires != Timestamp::ZERO)?;
        let has_same_plan =
            self.plan_after_trial(at).unwrap_or(&self.plan_of(license)?.name) == batch.plan.name;
        let fits = match license.has_ended() && !self.starts_again(at) {
            // After a cancellation the terminal may have a new owner.
            true => has_same_plan && self.cancellation(at).is_none(),
            false => has_same_plan || batch.kind != CodeKind::SamePlanTopUp,
        };
        (fits && batch.kind.is_top_up()).then_some(at)
    }

    /// Anybody can buy a top-up code, so it must not give a copy a session that only the license's own code may open.
    pub(crate) fn may_top_up(&self, handle: DeviceHandle, boot: &BootId) -> bool {
        // In a dispute, the owner may be any of the terminals.
        let accepts_others =
            self.reservation(handle).is_open() && !legacy::tops_up_only_at_primary(self, handle);
        self.record(handle).session.is_of(boot) || accepts_others
    }

    /// The unused code that was recently refused at this terminal because it already has a license, and the time of the
    /// refusal.
    pub(crate) fn typed_code(&self, handle: DeviceHandle) -> Option<(&Code, Timestamp)> {
        let &(code, at) = self.additions.code_history.refused.get(&handle.slot())?;
        let code = self.codes.get(code).filter(|code| code.status == CodeStatus::Unused)?;
        (self.stamp.millis_since(at) < TYPED_CODE_KEPT_MILLIS && self.has_customer(handle))
            .then_some((code, at))
    }
}

impl Step<'_> {
    pub(crate) fn top_up_codes_issued(&mut self, event: TopUpCodesIssued) -> Outcome {
        self.codes_issued(
            event.codes,
            if event.same_plan { CodeKind::SamePlanTopUp } else { CodeKind::TopUp },
        )
    }

    /// Whether the code was a top-up for the device's license.
    pub(crate) fn top_up_at_terminal(&mut self, terminal: Terminal, code: CodeDigest) -> bool {
        let at = self.state.extended_by(terminal.handle, &code);
        let edit =
            at.and_then(|at| self.state.edit(at, "the customer", "typed a top-up code at the terminal"));
        let edit = edit.map(|edit| LicenseEdit { entered_at: Some(terminal), ..edit });
        edit.is_some_and(|edit| self.run_request(&edit, Request::TopUp(code)).is_ok())
    }

    /// Remembers a valid code that a licensed terminal refused, so that support can apply it.
    pub(crate) fn remember_typed_code(&mut self, handle: DeviceHandle, code: &CodeDigest) {
        let Some(code) = self.state.code_at(code) else { return };
        if !legacy::omits_code_history(self.state) && self.state.has_customer(handle) {
            let now = self.now;
            let refused = &mut self.state.additions.code_history.refused;
            if refused.insert(handle.slot(), (code, now)).is_none() {
                refused.retain(|_, (_, at)| now.millis_since(*at) < TYPED_CODE_KEPT_MILLIS);
            }
        }
    }
}
