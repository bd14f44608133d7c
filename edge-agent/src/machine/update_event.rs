//! Software update events, for command output and logs.

use events::ids::RolloutId;
use protocol::update::{UpdateFailure, UpdateRefusal};

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
pub enum UpdateEvent {
    /// The terminal refused an offer. Nothing else changed.
    Refused {
        reason: UpdateRefusal,
    },
    Taken {
        rollout: RolloutId,
        firmware: u32,
    },
    /// The artifact has the expected size and digest.
    Verified {
        rollout: RolloutId,
    },
    /// The cluster withdrew or paused the offer. The artifact stays on flash, and is not installed.
    Held {
        rollout: RolloutId,
    },
    /// The hook answered "not now". The agent asks it again later.
    NotNow {
        rollout: RolloutId,
        words: String,
    },
    /// The hook is done; the new version runs after the next start of the terminal.
    Installed {
        rollout: RolloutId,
        firmware: u32,
    },
    /// The new version is running, and is now the anti-rollback floor.
    Running {
        firmware: u32,
        floor: u32,
    },
    Failed {
        rollout: RolloutId,
        reason: UpdateFailure,
    },
}
