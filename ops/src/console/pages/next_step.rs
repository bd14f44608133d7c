//! The recommended next step for a device. The cluster returns structured actions, safest first, and this module
//! renders a form for each.

use super::act::Act;
use super::device_acts::{
    ASK_FOR_CODE, REINSTATE, REINSTATE_BOTH, RESTRICT, approve, change_binding, confirm_owner, let_in,
    mark_found, order, retry_update,
};
use super::forms::{Forms, hidden};
use super::license_acts::{LicenseActs, move_here};
use super::parts::sentence;
use events::ids::DeviceId;
use maud::{Markup, html};
use projector::view::{Explanation, LicenseDetails, NextAction, NextActionKind as Kind};

pub(super) struct NextStep {
    words: String,
    /// Several terminals use the identity, so the caller may have a clone.
    is_copied: bool,
    has_code: bool,
    acts: Vec<Act>,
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
        acts.extend((is_copied && !has_code).then(|| confirm_owner(forms, device, &why.holders)));
        // A device still works after a failed update, so the cluster provides no text for that action.
        let retry = "the device is still running its previous firmware; fix the cause, then retry the update";
        let words = why.next_step.clone().or_else(|| (!acts.is_empty()).then(|| retry.to_owned()))?;
        Some(NextStep { words, is_copied, has_code, acts })
    }

    /// Whether the panel includes this action's form, so that the page does not repeat it.
    pub(super) fn has(&self, act: &Act) -> bool {
        self.acts.iter().any(|own| own.id == act.id)
    }

    /// Actions that would help the owner of a clone are collapsed, below a question that only the real customer can
    /// answer.
    pub(super) fn show(&self, forms: &Forms) -> Markup {
        let helps_a_liar = |act: &&Act| {
            self.is_copied && ["reinstate", "license-reissue", "confirm-owner"].contains(&act.id)
        };
        let (folded, open): (Vec<_>, Vec<_>) = self.acts.iter().partition(helps_a_liar);
        html! {
            p { strong { "Next: " } (sentence(&self.words)) }
            @if self.is_copied && self.has_code {
                p.question { small { "The caller might have the copy. Ask this first:" } q { "Please type your activation code at the terminal." } }
            }
            @for (at, act) in open.into_iter().enumerate() { (act.open(forms, at == 0)) }
            @if folded.iter().any(|act| forms.may(act.right)) { div.acts { @for act in folded { (act.folded(forms)) } } }
        }
    }
}
