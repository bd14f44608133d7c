//! Publishes each change of the terminal's service mode to `standing_file` and the vendor's hooks.

use super::config::Config;
use crate::hooks::{HookQueue, Notice, Occasion, TerminalStanding};
use crate::machine::{AgentEvent, Machine, ShownCase};
use crate::update::{Updater, offer_variables};
use events::vocabulary::shared::{DirectiveId, OperationKind};
use fileio::atomic_file::replace_unsynced;
use protocol::update::Offer;
use std::io;
use std::path::{Path, PathBuf};

pub struct Announcer {
    hooks: HookQueue,
    /// All programs of the terminal may read it.
    standing_file: Option<PathBuf>,
    told: Option<TerminalStanding>,
    /// Whether the file still lacks the current service mode.
    is_file_behind: bool,
    offered: Option<DirectiveId>,
    has_update_hook: bool,
    /// The running firmware version.
    firmware: u32,
    case: Option<ShownCase>,
    wants_code: bool,
}

impl Announcer {
    #[must_use]
    pub fn open(config: &Config) -> Self {
        let hooks = HookQueue::open(config.hooks.clone());
        Announcer {
            hooks,
            standing_file: config.standing_file.clone(),
            told: None,
            is_file_behind: false,
            offered: None,
            has_update_hook: config.hooks.update.is_some(),
            firmware: config.firmware,
            case: None,
            wants_code: false,
        }
    }

    /// Publishes the service mode if it has changed. The first call after a start always publishes.
    pub fn standing(&mut self, standing: TerminalStanding) {
        let is_new = self.told.as_ref() != Some(&standing);
        if let Some(file) = self.standing_file.as_ref().filter(|_| is_new || self.is_file_behind) {
            let failed = |error: &io::Error| tracing::error!(file = %file.display(), %error, "cannot write the status file (`standing_file`)");
            self.is_file_behind = write(file, &standing).inspect_err(failed).is_err();
        }
        if is_new {
            self.hooks.tell_standing(standing.clone());
            self.told = Some(standing);
        }
    }

    /// Runs the hook `notify` if the screen has something new to show.
    pub fn screen(&mut self, machine: &Machine) {
        let (case, wants_code) = (machine.shown_case(), machine.wants_code());
        if let Some(case) = case.as_ref().filter(|_| case != self.case) {
            self.hooks.tell(Occasion::Notify(Notice::Case(case.clone())));
        }
        if wants_code && !self.wants_code {
            self.hooks.tell(Occasion::Notify(Notice::Code));
        }
        (self.case, self.wants_code) = (case, wants_code);
    }

    /// Runs the hook `update`.
    pub fn offer(&self, id: DirectiveId, offer: Option<&Offer>) {
        let variables = offer.map(|offer| offer_variables(offer, self.firmware));
        self.hooks.tell(Occasion::Update(id, variables.unwrap_or_default()));
    }

    /// Runs the vendor's hook for `event`, if there is one. For an update offer, `updates` first fetches its details.
    pub fn event(&mut self, event: &AgentEvent, updates: &Updater) {
        match event {
            // Every verdict announces the offer until the cluster knows the result, but the hook runs only once.
            AgentEvent::UpdateOffered { id } if self.has_update_hook && self.offered != Some(*id) => {
                self.offered = Some(*id);
                if !updates.describe(*id) {
                    self.offer(*id, None);
                }
            }
            AgentEvent::DirectiveObeyed { id, kind: OperationKind::Notify, .. } => {
                self.hooks.tell(Occasion::Notify(Notice::Directive(*id)));
            }
            _ => {}
        }
    }
}

fn write(file: &Path, standing: &TerminalStanding) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(standing).map_err(io::Error::other)?;
    text.push(b'\n');
    replace_unsynced(file, &text, 0o644)
}
