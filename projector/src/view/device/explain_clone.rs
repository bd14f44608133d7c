//! Explains a device whose identity several terminals use.

use super::DeviceView;
use super::explain::{NextStep, Sentences};
use crate::apply::clones::ownership::{Ownership, Stage};
use crate::state::holder::ChallengeResult;
use crate::view::explanation::NextActionKind::{ApproveStep, AskForCode, Reinstate, ReissueCode, Restrict};
use crate::view::explanation::{HolderView, NextAction};
use crate::view::legacy;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::vocabulary::shared::Factor;

impl DeviceView<'_> {
    /// The device has an open `clone` flag, but is not restricted yet.
    pub(super) fn cloned(&self) -> Sentences {
        let (device, sentence) = (self.id(), "suspect: two terminals use its identity");
        if self.state.lacks_code(self.slot) {
            return (sentence.to_owned(), Some(self.by_support()));
        }
        let asking = self.state.open_clone(self.slot).and_then(|flag| self.state.case_of_flag(flag));
        if let Some((from, (case, _))) = self.state.undecided(&FlagSubject::Device(device)).zip(asking) {
            let next = format!(
                "ask the customer to enter the activation code at the terminal, which identifies the original; or \
                 run `muster operation approve {}`. Without a decision, the policy continues at {from}; clear the \
                 flag if both are the customer's",
                CaseNumber::of(case)
            );
            let actions = vec![NextAction { case: Some(CaseNumber::of(case)), ..ApproveStep.into() }];
            return (
                format!("{sentence}, and the software of at least one does not support challenges"),
                Some(NextStep { text: next, actions }),
            );
        }
        let is_tied = matches!(
            self.state.ownership(self.slot),
            Ownership::Disputed(Stage::AwaitsCode { .. } | Stage::Inconclusive)
        );
        if is_tied && !legacy::restricts_tied_terminals(self.state) {
            return (
                format!("{sentence}, and nothing shows yet which is the owner's; both play"),
                Some(self.by_code()),
            );
        }
        if let Ownership::Disputed(Stage::AwaitsCode { until: deadline }) = self.state.ownership(self.slot) {
            let sentence = format!("{sentence}; both play until {deadline}, and ask for the activation code");
            return (sentence, Some(self.by_code()));
        }
        let asks_code = self
            .state
            .challenge_at(self.slot)
            .filter(|asked| asked.judged == ChallengeResult::NotYet && asked.factors.has(Factor::Code));
        if let Some(asked) = asks_code {
            let sentence = format!(
                "{sentence}; both are asked for the activation code, and play at least until {}",
                asked.until()
            );
            return (sentence, Some(self.by_code()));
        }
        let whom = match self.state.ownership(self.slot).spares_primary() {
            true => "the one that failed the challenge",
            false => "both until you reinstate the device",
        };
        let next = format!(
            "`muster device challenge {device} --prove code` asks both for the activation code; `muster device restrict \
             {device}` restricts {whom}; clear the flag if both are the customer's"
        );
        (sentence.to_owned(), Some(NextStep::new(next, &[AskForCode, Restrict])))
    }

    /// How the owner of a cloned identity regains service. The caller may have the copy, so the first step is the check
    /// that only the owner can pass.
    pub(super) fn by_code(&self) -> NextStep {
        if self.state.lacks_code(self.slot) {
            return self.by_support();
        }
        let device = self.id();
        let has_code = |holder: &HolderView| {
            holder.asked.contains(&Factor::Code) || holder.proven.contains(&Factor::Code)
        };
        let ask = match self.asks(self.epoch()).has(Factor::Code) || self.holders().iter().any(has_code) {
            true => String::new(),
            false => format!("run `muster device challenge {device} --prove code`; then "),
        };
        let lost = self.license().map_or_else(String::new, |license| {
            format!(" If the code is lost, check the proof of purchase and run `muster license reissue {license}`.")
        });
        let actions =
            [(!ask.is_empty()).then_some(AskForCode), self.license().map(|_| ReissueCode), Some(Reinstate)];
        let text = format!(
            "{ask}ask the customer to enter the activation code at the terminal. This restores its service, and the \
             other terminal stays restricted.{lost} `muster device reinstate {device}` restores service to both, \
             even if one is a pirated copy"
        );
        NextStep::new(text, &Vec::from_iter(actions.into_iter().flatten()))
    }

    /// Like [`Self::by_code`], for a customer who has no code, or one that others may know.
    pub(super) fn by_support(&self) -> NextStep {
        let epoch = if self.open_clone() { " --epoch N" } else { "" };
        let problem = match self.state.lacks_code(self.slot) {
            true => "the customer has no activation code",
            false => "others may know the activation code, so only a new one proves ownership",
        };
        let text = format!(
            "{problem}. Verify the caller's identity, and run `muster license reissue {}` to \
             send one, or run `muster device confirm-owner {}{epoch}` for the customer's terminal",
            self.license().map(|license| license.to_string()).unwrap_or_default(),
            self.id()
        );
        NextStep::new(text, &[ReissueCode])
    }
}
