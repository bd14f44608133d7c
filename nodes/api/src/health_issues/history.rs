//! The health issues about the extent of a node's history. They cause no other issue.

use super::HealthIssue;
use super::Seen::ByAllNodes;
use super::Severity::Failure;
use super::define::{USUAL, critical, health_issues, warning};

health_issues! {
    /// The scrub found no copy with the logged digest, here or on a peer.
    HORIZON_DAMAGED {
        severity: Failure, alert: critical("MusterHorizonDamaged", "5m"),
        cause: "the snapshot from which history continues is damaged, and cannot be repaired from a peer",
        next_step: "start the other nodes, or copy the file in `data/horizon` from a backup",
    }
    /// Backfill has skipped entries.
    HISTORY_INCOMPLETE {
        alert: warning("MusterHistoryIncomplete", "1h"),
        cause: "the node lacks old entries, because its peers have moved them to cold storage or lack them too",
        next_step: "keep the cold copies; return them only to the archive that they came from, never to that of a restored node",
    }
    /// The last attempt to advance the horizon or to delete files failed, or a restore has placed its hold.
    EXPIRY_BLOCKED {
        alert: warning("MusterExpiryBlocked", "1h"),
        cause: "history is being kept beyond its maximum age",
        next_step: "fix the reported cause; after a restore, check the legal holds and run `muster retention hold --release restore`",
    }
    /// The state has a maximum age that is still in its delay.
    EXPIRY_SCHEDULED {
        seen: ByAllNodes, alert: warning("MusterExpiryScheduled", "0s"),
        cause: "an administrator has scheduled the deletion of old history",
        next_step: "see `muster retention status`; if this is a mistake, run `muster retention set --cancel`",
    }
}
