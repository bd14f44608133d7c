//! The recommended action for a device, with its form, and the alternatives to it.

use super::act::Act;
use super::advice::advice_text;
use super::device_acts::{
    ASK_FOR_CODE, REINSTATE, REINSTATE_BOTH, REKEY, RESTRICT, approve, change_binding, confirm_owner, let_in,
    mark_found, order, retry_update,
};
use super::forms::{Forms, hidden};
use super::license_acts::{LicenseActs, move_here};
use events::ids::DeviceId;
use maud::{Html, html};
use projector::view::advice::Advice;
use projector::view::{Explanation, LicenseDetails, NextAction, NextActionKind as Kind};

pub(super) struct NextStep {
    words: Html,
    /// The caller may have a clone, and only the owner has the code.
    asks_for_code: bool,
    /// The form that carries out the advice. There is none if the customer or a technician must act first.
    main: Option<Act>,
    alternatives: Vec<Act>,
    /// The advice that applies after the first.
    later: Option<Html>,
}

impl NextStep {
    pub(super) fn of(
        forms: &Forms,
        device: DeviceId,
        license: Option<&LicenseDetails>,
        why: &Explanation,
    ) -> Option<Self> {
        let is_copied = !why.holders.is_empty();
        let of_license =
            license.map(|license| LicenseActs { forms, device: Some(device), license: license.license });
        let act = |next: &NextAction| {
            let order = |one| order(forms, device, one);
            Some(match next.action {
                Kind::UnbanSource => {
                    let how = html! { (hidden("source", next.source.as_ref()?)) (hidden("do", "unban")) };
                    let_in(forms, device, ("source", "Lift the ban"), &how)
                }
                Kind::ReverseCase => {
                    let how = html! { (hidden("case", next.case?)) (hidden("decision", "reversed")) };
                    let_in(forms, device, ("decide", "Restore service"), &how)
                }
                Kind::AskForCode => order(ASK_FOR_CODE),
                Kind::Reinstate => order(if is_copied { REINSTATE_BOTH } else { REINSTATE }),
                Kind::Restrict => order(RESTRICT),
                Kind::LiftStolenMark => mark_found(forms, device),
                Kind::ApproveStep => approve(forms, device, &next.case?.to_string()),
                Kind::RetryUpdate => retry_update(forms, device, &why.update.as_ref()?.rollout.to_string()),
                Kind::MoveLicenseHere => move_here(forms, device),
                Kind::TransferLicense => of_license.as_ref()?.transfer(),
                Kind::ReissueCode => of_license.as_ref()?.new_code(),
                Kind::ResumeLicense => of_license.as_ref()?.resume(license?),
                Kind::RenewLicense => of_license.as_ref()?.restart(license?),
                Kind::ApplyCode => of_license.as_ref()?.apply_code(why.unused_code.as_ref()?),
                Kind::UnbindKey => change_binding(forms, device, why.hardware_key.as_ref()?),
                Kind::Other => return None,
            })
        };
        let mut acts: Vec<_> = why.actions.iter().filter_map(act).collect();
        let has_code = license.is_none_or(|license| license.has_code);
        // This advice only qualifies the next one.
        let first = usize::from(why.advice.first() == Some(&Advice::CheckOwnerPlays));
        let recommended = why.advice.get(first);
        match recommended {
            Some(Advice::Rekey { .. }) => acts.insert(0, order(forms, device, REKEY)),
            Some(Advice::ConfirmResetTerminal { .. }) => {
                acts.insert(0, confirm_owner(forms, device, &why.holders))
            }
            Some(Advice::VerifyOwner { .. }) => acts.push(confirm_owner(forms, device, &why.holders)),
            _ if is_copied && !has_code => acts.push(confirm_owner(forms, device, &why.holders)),
            _ => {}
        }
        if acts.is_empty() && why.next_step.is_none() {
            return None;
        }
        let helps_impostor =
            |act: &Act| is_copied && ["reinstate", "license-reissue", "confirm-owner"].contains(&act.id);
        let has_form =
            recommended.is_none_or(starts_with_form) && acts.first().is_some_and(|act| !helps_impostor(act));
        let main = has_form.then(|| acts.remove(0));
        let (now, later) = match why.advice.split_at_checked(first + 1) {
            Some(parts) if Advice::is_known(&why.advice) => parts,
            _ => Default::default(),
        };
        Some(NextStep {
            words: advice_text(now, why.next_step.as_deref().unwrap_or_default()),
            asks_for_code: is_copied && has_code,
            main,
            alternatives: acts,
            later: (!later.is_empty()).then(|| advice_text(later, "")),
        })
    }

    /// Whether the panel includes this action's form, so that the page does not repeat it.
    pub(super) fn has(&self, act: &Act) -> bool {
        self.main.iter().chain(&self.alternatives).any(|own| own.id == act.id)
    }

    pub(super) fn show(&self, forms: &Forms) -> Html {
        let is_refused = self.alternatives.iter().any(|act| forms.fields(act.id).is_refused());
        html! {
            div.recommended {
                h2 { "Recommended" }
                p { (self.words) }
                @if self.asks_for_code {
                    p.question { small { "The caller might have the copy. Ask this first:" } q { "Please type your activation code at the terminal." } }
                }
                @if let Some(act) = &self.main { (act.open(forms, true)) }
                @if self.later.is_some() || self.alternatives.iter().any(|act| forms.may(act.right)) {
                    details #alternatives open[is_refused] {
                        summary { "Other options" }
                        @if let Some(later) = &self.later { p { (later) } }
                        div.acts { @for act in &self.alternatives { (act.folded(forms)) } }
                    }
                }
            }
        }
    }
}

/// Whether the first step of the advice is a form, and not something that the customer or a technician does.
const fn starts_with_form(advice: &Advice) -> bool {
    !matches!(
        advice,
        Advice::AnswerChallenge { .. }
            | Advice::EnterCodeOrApprove { .. }
            | Advice::CheckHardware { .. }
            | Advice::FreeStorage { .. }
            | Advice::CheckConnection
            | Advice::WaitForLicense
            | Advice::WaitForReconnect { .. }
    )
}
