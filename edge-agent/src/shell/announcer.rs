//! Reports what the terminal may do to the standing file and the vendor's hooks, once per change.

use super::config::Config;
use crate::hooks::{HookQueue, Occasion, TerminalStanding};
use crate::machine::AgentEvent;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use fileio::atomic_file::replace;
use std::io;
use std::path::{Path, PathBuf};

pub struct Announcer {
    hooks: HookQueue,
    /// All programs of the terminal may read it.
    standing_file: Option<PathBuf>,
    told: Option<TerminalStanding>,
    offered: Option<DirectiveId>,
}

impl Announcer {
    #[must_use]
    pub fn open(config: &Config) -> Self {
        let hooks = HookQueue::open(config.hooks.clone());
        Announcer { hooks, standing_file: config.standing_file.clone(), told: None, offered: None }
    }

    /// Reports what the terminal may do now. The first call after a start always reports.
    pub fn standing(&mut self, standing: TerminalStanding) {
        if self.told.as_ref() == Some(&standing) {
            return;
        }
        if let Some(file) = &self.standing_file
            && let Err(error) = write(file, &standing)
        {
            tracing::error!(file = %file.display(), %error, "cannot write the standing file");
        }
        self.hooks.tell_standing(standing.clone());
        self.told = Some(standing);
    }

    /// Runs the vendor's hook for an event that has one.
    pub fn event(&mut self, event: &AgentEvent) {
        match event {
            // Every verdict names the offer until the cluster knows the result, but the hook runs only once.
            AgentEvent::UpdateOffered { id } if self.offered != Some(*id) => {
                self.offered = Some(*id);
                self.hooks.tell(Occasion::Update(*id));
            }
            AgentEvent::DirectiveObeyed { id, kind: OperationKind::Notify, .. } => {
                self.hooks.tell(Occasion::Notify(*id));
            }
            _ => {}
        }
    }
}

fn write(file: &Path, standing: &TerminalStanding) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(standing).map_err(io::Error::other)?;
    text.push(b'\n');
    replace(file, &text, 0o644)
}
