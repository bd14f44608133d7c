//! The health issues about API credentials. They cause no other issue.

use super::HealthIssue;
use super::Seen::ByAllNodes;
use super::define::{USUAL, health_issues, warning};

health_issues! {
    /// A managed service token is close to its expiry, and no token of the same name and role outlasts it.
    TOKEN_EXPIRES {
        seen: ByAllNodes, alert: warning("MusterTokenExpires", "5m"),
        cause: "the API token of a service expires soon, or has just expired",
        next_step: "renew it with `muster token create` and the same --out directory, or run `muster token revoke` if it is no longer needed",
    }
}
