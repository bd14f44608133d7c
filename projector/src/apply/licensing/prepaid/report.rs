//! Stores the ledger of a request, and reports it as a change of the license's end.

use super::pause::shifted;
use super::request::Request;
use super::undo::Reversal;
use crate::apply::clones::holder::Terminal;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::step::Step;
use crate::state::device_history::HistoryEvent;
use crate::state::ledger::{Ledger, LedgerStatus};
use crate::state::license::CodeStatus;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::{LicenseMove, LicenseState};
use events::time::Timestamp;
use events::vocabulary::billing::End;

/// The end of a license, as a change reports it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ReportedEnd {
    pub expires: Timestamp,
    pub cancelled_from: Option<Timestamp>,
    is_repaid: bool,
}

impl Step<'_> {
    pub(super) fn store_request(&mut self, edit: &LicenseEdit<'_>, request: Request) {
        let ledger = self.state.ledger_after_request(edit.at, &edit.license, request);
        if let Request::TopUp(code) = request
            && let Some(code) = self.state.code_at(&code)
        {
            self.continue_trial(edit, code);
        }
        self.store_and_report(edit, ledger, |step, end| step.report_request(edit, request, end));
    }

    fn report_request(&mut self, edit: &LicenseEdit<'_>, request: Request, mut end: ReportedEnd) {
        let license = edit.license;
        let cancelled_from = edit.before.and_then(|before| before.cancelled_from);
        match request {
            Request::TopUp(digest) => {
                if let Some(code) = self.state.code_at(&digest) {
                    self.set_code_status(code, CodeStatus::ToppedUp(edit.at));
                }
                self.report_end(edit, end, ChangeDetail::TopUp(digest));
            }
            Request::RefundTopUp(digest) => {
                if license.subscription.is_repaid {
                    end.cancelled_from = cancelled_from
                        .map(|paid| self.state.end_without_top_up(edit.at, &license, digest, paid));
                    end.is_repaid = true;
                }
                if let Some(code) = self.state.code_at(&digest) {
                    self.void_for_good(code, edit.reason);
                }
                self.report_end(edit, end, ChangeDetail::TopUpRefund(digest));
            }
            Request::Repay(code) => {
                let paid = cancelled_from.unwrap_or(license.expires);
                let paid = if license.is_paused() {
                    shifted(paid, license.subscription.paused_until, self.now)
                } else {
                    paid
                };
                let detail = code.map_or(ChangeDetail::Refund, ChangeDetail::ConvertedTo);
                self.report_end(
                    edit,
                    ReportedEnd { cancelled_from: Some(paid), is_repaid: true, ..end },
                    detail,
                );
            }
        }
    }

    pub(super) fn store_undo(&mut self, edit: &LicenseEdit<'_>, ledger: Ledger, reversal: &Reversal) {
        let Reversal { from, to, codes } = reversal;
        self.restore_plan(edit, reversal);
        if to.state == LicenseState::Suspended {
            self.let_go_of(&edit.license);
        }
        self.store_and_report(edit, ledger, |step, mut end| {
            if to.subscription.is_repaid {
                end = ReportedEnd { cancelled_from: to.cancelled_from, is_repaid: true, ..end };
            }
            let former = ReportedEnd {
                expires: from.expires,
                cancelled_from: from.cancelled_from,
                is_repaid: from.subscription.is_repaid,
            };
            if end != former || !codes.is_empty() {
                step.report_end(edit, end, ChangeDetail::None);
            }
            let paused_until = to.subscription.paused_until;
            match (from.state, to.state) {
                (_, LicenseState::Suspended)
                    if (from.state, from.subscription.paused_until) != (to.state, paused_until) =>
                {
                    step.report_suspension(edit, paused_until)
                }
                (LicenseState::Suspended, LicenseState::Active) => {
                    step.record_move(edit, LicenseMove::Resumed, None, ChangeDetail::None);
                }
                _ => {}
            }
        });
        self.restore_codes(edit, codes);
        self.end_add_ons_when_due(edit.at);
    }

    pub(super) fn store_and_report(
        &mut self,
        edit: &LicenseEdit<'_>,
        ledger: Ledger,
        report: impl FnOnce(&mut Self, ReportedEnd),
    ) {
        let LicenseEdit { at, license, .. } = *edit;
        if license.has_ended()
            && let Some(handle) = self.state.handle_of_license(&license)
            && self.state.status_with(at, &ledger).is_running
        {
            if self.state.may_take(handle).is_ok() {
                self.return_to_device(at, handle);
            }
            self.admit(edit.entered_at.unwrap_or(Terminal::primary(handle)));
        }
        self.store_ledger_with(at, ledger, |step, license, status: &LedgerStatus| {
            let expiry = |end: Option<End>| end.map_or(license.created_at, End::to_expiry);
            let cancelled_from = status.cancelled_at.map(|_| expiry(status.paid_until));
            let end = ReportedEnd { expires: expiry(status.ends), cancelled_from, is_repaid: false };
            // The recall of an ended license's token needs the reported change.
            if status.is_running {
                step.apply_state(at, license, status);
                report(step, end);
            } else {
                report(step, end);
                step.apply_state(at, license, status);
            }
        });
    }

    pub(super) fn report_end(&mut self, edit: &LicenseEdit<'_>, end: ReportedEnd, detail: ChangeDetail) {
        let ReportedEnd { expires, cancelled_from, is_repaid } = end;
        if let Some(license) = self.state.licenses.get_mut(edit.at) {
            license.expires = expires;
            license.subscription.is_repaid = is_repaid;
        }
        self.refresh_token(edit.at);
        let history = match cancelled_from {
            Some(_) => HistoryEvent::LicenseCancelled { license: edit.id, ends: expires },
            None => HistoryEvent::LicenseRenewed { license: edit.id, expires },
        };
        self.add_license_history(&edit.license, history);
        self.record_move(edit, LicenseMove::Renewed { expires }, cancelled_from, detail);
    }

    /// Also recalls the token. With `until`, it is a pause.
    pub(super) fn report_suspension(&mut self, edit: &LicenseEdit<'_>, until: Timestamp) {
        let detail =
            if until == Timestamp::ZERO { ChangeDetail::None } else { ChangeDetail::Pause { until } };
        self.record_move(edit, LicenseMove::Suspended, None, detail);
        self.recalls.push(edit.at);
    }
}
