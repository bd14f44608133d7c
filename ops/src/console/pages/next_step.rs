//! The next step for a device. The cluster names it as commands, the safest first, and each command becomes its form.

use super::act::Act;
use super::device_acts::{
    ASK_FOR_CODE, REINSTATE, REINSTATE_BOTH, RESTRICT, approve, let_in, order, retry_update,
};
use super::forms::{Forms, hidden};
use super::license::{LicenseActs, move_here};
use super::parts::sentence;
use events::ids::DeviceId;
use maud::{Markup, html};
use projector::view::{Explanation, LicenseView};

pub(super) struct NextStep {
    words: String,
    /// Several terminals use the identity, so the caller may hold a copy.
    is_copied: bool,
    acts: Vec<Act>,
}

impl NextStep {
    pub(super) fn of(
        forms: &Forms,
        device: DeviceId,
        license: Option<&LicenseView>,
        why: &Explanation,
    ) -> Option<Self> {
        // A device whose update failed works, so the cluster names no step for it.
        let retry = || {
            let rollout = why.update.as_ref().filter(|update| update.failure.is_some())?.rollout;
            Some(format!(
                "it runs its earlier firmware; once the cause is gone, `muster update retry {rollout}` offers the update again"
            ))
        };
        let (words, is_copied) = (why.next_step.clone().or_else(retry)?, !why.holders.is_empty());
        let of_license = license.map(|license| LicenseActs { forms, device, license: license.license });
        let act = |command: &str| {
            let order = |one| order(forms, device, one);
            Some(match command.strip_prefix("muster ")?.split(' ').collect::<Vec<_>>()[..] {
                ["source", "unban", source] => let_in(
                    forms,
                    device,
                    ("source", "Let it in again"),
                    &html! { (hidden("source", source)) (hidden("do", "unban")) },
                ),
                ["case", "decide", case, "--reverse"] => let_in(
                    forms,
                    device,
                    ("decide", "Restore service"),
                    &html! { (hidden("case", case)) (hidden("decision", "reversed")) },
                ),
                ["device", "challenge", _, "--prove", "code"] => order(ASK_FOR_CODE),
                ["device", "reinstate", _] => order(if is_copied { REINSTATE_BOTH } else { REINSTATE }),
                ["device", "restrict", _] => order(RESTRICT),
                ["operation", "approve", case] => approve(forms, device, case),
                ["update", "retry", rollout] => retry_update(forms, device, rollout),
                ["license", "transfer"] => move_here(forms, device),
                ["license", "transfer", ..] => of_license.as_ref()?.transfer(),
                ["license", "reissue", _] => of_license.as_ref()?.new_code(),
                ["license", "resume", _] => of_license.as_ref()?.resume(),
                ["license", "renew", _] => of_license.as_ref()?.renew(license?),
                _ => return None,
            })
        };
        let acts = words.split('`').skip(1).step_by(2).filter_map(act).collect();
        Some(NextStep { words, is_copied, acts })
    }

    /// Whether it has the form of this act, so that the page needs no second one.
    pub(super) fn has(&self, act: &Act) -> bool {
        self.acts.iter().any(|own| own.id == act.id)
    }

    /// What a liar could ask for is folded, below the question that he cannot answer.
    pub(super) fn show(&self, forms: &Forms) -> Markup {
        let helps_a_liar = |act: &&Act| self.is_copied && ["reinstate", "license-reissue"].contains(&act.id);
        let (folded, open): (Vec<_>, Vec<_>) = self.acts.iter().partition(helps_a_liar);
        html! {
            p { strong { "Next: " } (sentence(&self.words)) }
            @if self.is_copied {
                p.question { small { "The caller may hold the copy. Ask first:" } q { "Please type your activation code at the terminal." } }
            }
            @for (at, act) in open.into_iter().enumerate() { (act.open(forms, at == 0)) }
            @if folded.iter().any(|act| forms.may(act.right)) { div.acts { @for act in folded { (act.folded(forms)) } } }
        }
    }
}
