//! The services whose files a bundle has.

use super::step::systemctl;
use serde::{Deserialize, Serialize};

/// In the order in which an update applies changes to them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Service {
    LoginRules,
    Nats,
    Node,
    Backup,
    Authorizer,
    Console,
    Nginx,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Reload,
    Restart,
}

impl Service {
    pub(super) fn unit(self) -> &'static str {
        match self {
            Service::LoginRules => "muster-nats-logins.service",
            Service::Nats => "muster-nats.service",
            Service::Node => "muster-node.service",
            Service::Backup => "muster-backup.timer",
            Service::Authorizer => "muster-authorizer.service",
            Service::Console => "muster-console.service",
            Service::Nginx => "nginx.service",
        }
    }

    pub(super) fn is_active(self) -> bool {
        systemctl(None, &["is-active", self.unit()]).is_ok()
    }

    /// Whether the package has been upgraded since the service started.
    pub(super) fn runs_old_program(self) -> bool {
        let process =
            systemctl(None, &["show", "--value", "--property", "MainPID", self.unit()]).unwrap_or_default();
        std::fs::read_link(format!("/proc/{process}/exe")).is_ok_and(|program| !program.exists())
    }
}
