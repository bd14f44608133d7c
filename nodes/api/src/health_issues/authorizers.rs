//! The health issues that leave attacks undetected.

use super::HealthIssue;
use super::Seen::ByAllNodes;
use super::define::{USUAL, health_issues, warning};

health_issues! {
    /// A file in `networks.databases` is missing or damaged.
    NETWORK_DATABASE_UNUSABLE {
        is_confidential: true, alert: warning("MusterNetworkDatabaseUnusable", "30m"),
        cause: "the node cannot read an MMDB file, so rules see outdated network facts or none",
        next_step: "replace the file, which the node reloads by itself, or remove it from `networks.databases`",
    }
    /// The node has answered an authorizer's usage report with an error.
    USAGE_REPORTS_REFUSED {
        is_confidential: true, alert: warning("MusterUsageReportsRefused", "10m"),
        cause: "the node refuses usage reports, so attacks on the service may go undetected",
        next_step: "the authorizer's log has the reason",
    }
    /// A usage report has the pattern of a CDN whose addresses are taken for those of the viewers.
    CLIENT_ADDRESSES_HIDDEN {
        is_confidential: true, alert: warning("MusterClientAddressesHidden", "1m"),
        cause: "an authorizer probably sees a CDN's addresses instead of the viewers', so shared tokens and clones can go undetected",
        next_step: "add the CDN's ranges to the authorizer's `trusted_proxies`, or to `set_real_ip_from` if you use nginx",
    }
    /// The reports of a listed authorizer are overdue.
    AUTHORIZER_SILENT {
        seen: ByAllNodes, is_confidential: true, alert: warning("MusterAuthorizerSilent", "5m"),
        cause: "an authorizer has stopped reporting, so it may miss revocations and reports no attacks",
        next_step: "check that it runs, and that its `/health/ready` shows no `problem`",
    }
}
