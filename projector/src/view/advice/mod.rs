//! Why a device is in its state, and what an operator can do about it, as data and as text.
//!
//! Both sets are open: a client reads a value of a later version as `Other`, and shows the node's sentence instead.

mod action_text;
mod reason;
mod reason_text;
#[cfg(feature = "schema")]
pub mod schema;

pub use action_text::{advice_text, text};
pub use reason::{ChallengeOutcome, Measure, Reason};
pub use reason_text::sentence;

use super::explanation::{NextAction, NextActionKind};
use events::case_number::CaseNumber;
use events::ids::{DeviceId, Epoch, LicenseId, LotId, RolloutId, SourceId};
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;
use serde::{Deserialize, Serialize};

/// A recommended action with its arguments. docs/reference/advice.md describes each one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::VariantNames)]
#[serde(tag = "action", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[rustfmt::skip]
pub enum Advice {
    // Activation and connection.
    Activate { device: DeviceId },
    ConnectAndActivate { device: DeviceId },
    RepeatActivation,
    WaitForLicense,
    CheckConnection,
    RestartAfterReinstatement,
    WaitForReconnect { is_old_agent: bool },
    EnterCodeAfterRestore,

    // Restrictions and bans.
    Reinstate { device: DeviceId },
    AnswerChallenge { device: DeviceId, needs_code: bool },
    UnbanSource { source: SourceId },
    ReverseBan { case: CaseNumber },
    ReverseSuspension { case: CaseNumber },
    ReverseAfterProof { case: CaseNumber },
    ReverseAfterInspection { case: CaseNumber },
    ReverseAfterUpdate { case: CaseNumber },
    ReverseAfterReview { case: CaseNumber },
    ApproveStep { case: Option<CaseNumber> },
    ResetBreaker,

    // Clones.
    /// The advice after this one applies only if the customer's terminal does not play.
    CheckOwnerPlays,
    EnterCode { device: DeviceId, license: Option<LicenseId>, needs_challenge: bool },
    EnterCodeOrApprove { case: CaseNumber, until: Timestamp },
    EnterCodeOrReverse { case: CaseNumber, license: Option<LicenseId> },
    ChallengeOrRestrict { device: DeviceId, spares_owner: bool },
    VerifyOwner { device: DeviceId, license: Option<LicenseId>, has_code: bool, needs_epoch: bool },
    ChooseOwner { device: Option<DeviceId>, spares_owner: bool },
    ApproveForAll,
    ApproveForOthers { device: DeviceId, epoch: Option<Epoch>, at_home: Option<bool> },
    ConfirmResetTerminal { device: DeviceId },
    RestartAfterConfirmation,

    // Licenses.
    LiftHold { license: LicenseId, hold: HoldName },
    ResumeLicense { license: LicenseId },
    EndPause { license: LicenseId },
    ResumeUntilEnd { license: LicenseId },
    RenewLicense { license: LicenseId, restored_at: Option<Timestamp> },
    RenewCancelled { license: LicenseId },
    PayEarlier { license: LicenseId },
    ApplyCode { license: LicenseId, code: LicenseId },
    ReplaceStolen { license: LicenseId },
    MarkFound { device: DeviceId },

    // Faults of the terminal.
    FixImage,
    CheckHardware { license: Option<LicenseId> },
    RestoreLotFile { lot: LotId },
    FreeStorage { license: Option<LicenseId> },
    Rekey { device: DeviceId },
    UnbindKey { device: DeviceId },
    RetryUpdate { rollout: RolloutId },

    /// An action of a later version.
    #[serde(other)]
    Other,
}

impl Advice {
    /// The names of all actions, and `other`.
    pub const NAMES: &[&str] = <Self as strum::VariantNames>::VARIANTS;

    /// Whether a client can word this list. An older node sends none, and one part of a list may depend on another.
    #[must_use]
    pub fn is_known(advice: &[Advice]) -> bool {
        !advice.is_empty() && !advice.contains(&Advice::Other)
    }

    /// The operations that carry out the advice for a device, safest first.
    pub(super) fn operations(&self) -> Vec<NextAction> {
        use NextActionKind as Kind;
        let kinds: &[Kind] = match self {
            Advice::UnbanSource { source } => {
                return vec![NextAction { source: Some(source.clone()), ..Kind::UnbanSource.into() }];
            }
            Advice::ReverseBan { case } => {
                return vec![NextAction { case: Some(*case), ..Kind::ReverseCase.into() }];
            }
            Advice::EnterCodeOrApprove { case, .. } => {
                return vec![NextAction { case: Some(*case), ..Kind::ApproveStep.into() }];
            }
            Advice::EnterCode { license, needs_challenge, .. } => {
                let ask = needs_challenge.then_some(Kind::AskForCode);
                let kinds = [ask, license.map(|_| Kind::ReissueCode), Some(Kind::Reinstate)];
                return kinds.into_iter().flatten().map(Into::into).collect();
            }
            Advice::Activate { .. } | Advice::ConnectAndActivate { .. } | Advice::RepeatActivation => {
                &[Kind::MoveLicenseHere]
            }
            Advice::Reinstate { .. } | Advice::AnswerChallenge { .. } => &[Kind::Reinstate],
            Advice::ChallengeOrRestrict { .. } => &[Kind::AskForCode, Kind::Restrict],
            Advice::VerifyOwner { .. } => &[Kind::ReissueCode],
            Advice::LiftHold { .. }
            | Advice::ResumeLicense { .. }
            | Advice::EndPause { .. }
            | Advice::ResumeUntilEnd { .. } => &[Kind::ResumeLicense],
            Advice::RenewLicense { .. } | Advice::RenewCancelled { .. } | Advice::PayEarlier { .. } => {
                &[Kind::RenewLicense]
            }
            Advice::ApplyCode { .. } => &[Kind::ApplyCode],
            Advice::ReplaceStolen { .. } | Advice::CheckHardware { .. } | Advice::FreeStorage { .. } => {
                &[Kind::TransferLicense]
            }
            Advice::MarkFound { .. } => &[Kind::LiftStolenMark],
            Advice::UnbindKey { .. } => &[Kind::UnbindKey],
            Advice::RetryUpdate { .. } => &[Kind::RetryUpdate],
            _ => &[],
        };
        kinds.iter().copied().map(Into::into).collect()
    }
}
