//! The events that trigger hooks, and the environment variables that a hook receives. The variable names are stable.

use super::{HookCommand, HooksConfig};
use crate::machine::{ShownCase, Standing};
use events::ids::DeviceId;
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::shared::{DirectiveId, Legitimacy};

/// The terminal's service mode, and the reason for it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct TerminalStanding {
    pub standing: Standing,
    /// `None` if the OTP record cannot be decrypted.
    pub device: Option<DeviceId>,
    /// The legitimacy in the latest authenticated reply.
    pub legitimacy: Legitimacy,
    /// The cluster asks for the activation code, so the terminal's screen should ask for it.
    pub code_asked: bool,
    /// Why the boot check restricted the terminal, if it did.
    pub reason: Option<TamperReason>,
    /// The case to display while automation restricts the terminal or its license.
    pub case: Option<ShownCase>,
}

/// Why a hook runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// `full` or `restricted`: at each start, and when it changes.
    Standing(TerminalStanding),
    /// The cluster offers an update with this ID. The variables describe the offer, if a pinned key signed it.
    Update(DirectiveId, Vec<(&'static str, String)>),
    Notify(Notice),
}

/// A notice from the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The screen should show this case.
    Case(ShownCase),
    /// The screen should ask for the activation code.
    Code,
    Directive(DirectiveId),
}

impl Occasion {
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Occasion::Standing(TerminalStanding { standing: Standing::Full, .. }) => "full",
            Occasion::Standing(TerminalStanding { standing: Standing::Restricted, .. }) => "restricted",
            Occasion::Update(..) => "update",
            Occasion::Notify(_) => "notify",
        }
    }

    /// The vendor's program for this occasion, if the config has one.
    #[must_use]
    pub fn command<'a>(&self, hooks: &'a HooksConfig) -> Option<&'a HookCommand> {
        match self {
            Occasion::Standing(TerminalStanding { standing: Standing::Full, .. }) => hooks.full.as_ref(),
            Occasion::Standing(TerminalStanding { standing: Standing::Restricted, .. }) => {
                hooks.restricted.as_ref()
            }
            Occasion::Update(..) => hooks.update.as_ref(),
            Occasion::Notify(_) => hooks.notify.as_ref(),
        }
    }

    /// All of the hook's environment except `PATH`.
    #[must_use]
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![("MUSTER_HOOK", self.name().to_owned())];
        match self {
            Occasion::Standing(standing) => {
                variables.push(("MUSTER_LEGITIMACY", standing.legitimacy.to_string()));
                variables.extend(standing.device.map(|device| ("MUSTER_DEVICE", device.to_string())));
                if standing.code_asked {
                    variables.push(("MUSTER_CODE_ASKED", "1".to_owned()));
                }
                variables.extend(standing.reason.map(|reason| ("MUSTER_REASON", reason.to_string())));
                variables.extend(standing.case.as_ref().map(|case| ("MUSTER_CASE", case.number.to_string())));
            }
            Occasion::Update(id, offer) => variables.extend([&[directive(*id)], &offer[..]].concat()),
            Occasion::Notify(Notice::Case(case)) => variables.extend([
                ("MUSTER_NOTICE", "case".to_owned()),
                ("MUSTER_CASE", case.number.to_string()),
                ("MUSTER_CASE_REASON", case.reason.clone()),
            ]),
            Occasion::Notify(Notice::Code) => variables.push(("MUSTER_NOTICE", "code".to_owned())),
            Occasion::Notify(Notice::Directive(id)) => {
                variables.extend([("MUSTER_NOTICE", "directive".to_owned()), directive(*id)]);
            }
        }
        variables
    }
}

fn directive(DirectiveId { generation, index, ordinal }: DirectiveId) -> (&'static str, String) {
    ("MUSTER_DIRECTIVE", format!("{generation}.{index}.{ordinal}"))
}
