//! The second part of the catalog: NATS, terminals and what depends on them. Causes come before their effects.

use super::Seen::{ByAllNodes, FromOutside};
use super::Severity::Failure;
use super::define::{USUAL, critical, health_issues, warning};
use super::{HealthIssue, NotReadyCode};

health_issues! {
    /// The TLS probe of each server in `nats.urls` (every 5 s) fails for all of them, and a certificate has expired.
    NATS_CERTIFICATE_EXPIRED {
        severity: Failure, unready: Some(NotReadyCode::NoBus), alert: critical("MusterNatsCertificateExpired", "1m"),
        cause: "the nats-server certificate has expired, so no terminal can connect",
        next_step: "install a new certificate for nats-server, and reload it",
    }
    /// The node has no connection, and the same probe fails on the certificate for another reason.
    NATS_UNTRUSTED {
        severity: Failure, unready: Some(NotReadyCode::NoBus), alert: critical("MusterNatsUntrusted", "1m"),
        cause: "nats-server is running, but the node does not trust its certificate",
        next_step: "check that the CA in `nats.ca_file` signed the certificate, and that it is valid for the host in `nats.urls`",
    }
    /// The server refuses the login or a subscription, or is too old.
    NATS_REFUSES {
        severity: Failure, unready: Some(NotReadyCode::NoBus), alert: critical("MusterNatsRefusesLogin", "1m"),
        cause: "nats-server is running, but the node cannot use it",
        next_step: "fix the reported cause: this node's credentials in `nats`, its user's permissions, or the server's version",
    }
    /// The node has no connection, for none of the reasons above.
    NATS_UNREACHABLE {
        severity: Failure, unready: Some(NotReadyCode::NoBus), alert: warning("MusterNatsUnreachable", "1m"),
        cause: "NATS cannot be reached",
        next_step: "check that a NATS server in `nats.urls` is running",
    }
    /// Within the last 10 s, the server reported that it dropped a reply for lack of permission.
    NATS_DROPS_ANSWERS {
        severity: Failure, alert: critical("MusterNatsDropsAnswers", "1m"),
        cause: "nats-server does not allow the node to publish replies, so terminals get no verdicts",
        next_step: "give the nodes' user the publish permission that `muster source` generates, and reload the server",
    }
    /// Within the last minute, a server in `nats.urls` refused a new connection because it was at its connection limit.
    NATS_FULL {
        severity: Failure, alert: critical("MusterNatsFull", "1m"),
        cause: "a NATS server has reached `max_connections`, so no more terminals can connect",
        next_step: "raise that server's `max_connections` and open file limit, and reload it; or add a server",
    }
    /// Two probes in a row found that a server in `nats.urls` throttles new connections, or is close to doing so.
    NATS_LOGIN_FLOOD {
        alert: warning("MusterNatsLoginFlood", "20m"),
        cause: "a NATS server is at or near its login rate limit, because of a flood of connections or a fleet that reconnects",
        next_step: "unless terminals are returning after an outage, list the busy addresses on that host with `nft list set inet muster busy_v4`; if that fails, load the login rules (docs/operate/nats.md)",
    }
    /// The node has a connection, but two new ones in a row to a server of `nats.urls` failed.
    NATS_SERVER_FAILS {
        alert: warning("MusterNatsServerFails", "5m"),
        cause: "a NATS server is not accepting new connections",
        next_step: "check that the server is running, and check its certificate and its connection and open file limits",
    }
    /// For 10 s, a server in `nats.urls` or `nats.far_urls` has had no recipient for a message to the nodes, while
    /// another server has one.
    NATS_SERVER_ISOLATED {
        severity: Failure, alert: critical("MusterNatsServerIsolated", "1m"),
        cause: "a NATS server accepts connections but reaches no node, so it serves no terminals",
        next_step: "check that server's routes and gateways: their ports, their certificates and its log; stop it until they work",
    }
    /// For 10 s, a server has not confirmed that the connections of a newly banned source are closed.
    BAN_UNCONFIRMED {
        is_confidential: true, alert: warning("MusterBanUnconfirmed", "5m"),
        cause: "a NATS server may still have connections of a banned NATS user",
        next_step: "check that the node can log in to that server, and that it has the configuration that `muster source` generates; restarting it closes the connections",
    }
    /// The auth callout's own connection is down, or it failed to read a server's request within the last 10 s.
    GATE_FAILS {
        alert: critical("MusterGateFails", "1m"),
        cause: "NATS auth callout is failing, so the node cannot authenticate terminals",
        next_step: "configure nats-server with the output of `muster source set --auth-callout` for this keyring, and restart it",
    }
    /// At its last login within an hour, a NATS server's clock was more than 10 s from the node's.
    NATS_CLOCK_OFF {
        alert: warning("MusterNatsClockOff", "15m"),
        cause: "the clock of a NATS server differs from the node's",
        next_step: "fix time synchronization on both hosts",
    }
    /// The node refused at least 10 devices within 10 minutes, and none of them sends heartbeats.
    HARDWARE_KEYS_REFUSED {
        is_confidential: true, alert: critical("MusterHardwareKeysRefused", "2m"),
        cause: "many devices get no session because they cannot sign with their hardware keys",
        next_step: "run `muster device list --hardware-key refused`; if they share a firmware version, pause its rollout",
    }
    /// After a restore, the node has a record of a theft that its keyring predates.
    RESTORED_WITH_STOLEN_KEYS {
        is_confidential: true, alert: critical("MusterRestoredWithStolenKeys", "1m"),
        cause: "the cluster was restored with the stolen keyring, so terminals that have the newer keys refuse it",
        next_step: "restore the earlier generation with the keyring that replaced it; waiting does not help",
    }
    /// An authorizer, or at least three devices, announce a newer key set than any in the node's keyring.
    TERMINALS_PIN_NEWER_KEYS {
        is_confidential: true, alert: critical("MusterTerminalsPinNewerKeys", "1m"),
        cause: "terminals pin a newer key set than this node has, so its keyring is outdated and may be stolen",
        next_step: "install the current keyring",
    }
    /// The node could serve, but has no subscriptions.
    NOT_JOINED {
        severity: Failure, unready: Some(NotReadyCode::NotJoined),
        cause: "the node has not joined the NATS queue group",
        next_step: "wait a second; if the issue persists, check the node's log",
    }

    /// The log is older than that of the last release, and a member keeps the leader from raising its feature level.
    UPGRADE_INCOMPLETE {
        severity: Failure, unready: Some(NotReadyCode::NoQuorum),
        cause: "the node serves nothing until the other nodes run its version",
        next_step: "stop all nodes, upgrade them, and start them again; a rolling upgrade works only from the last release",
    }
    /// The last attempt to reload the keyring failed.
    KEYRING_REFUSED {
        alert: warning("MusterKeyringRefused", "5m"),
        cause: "the node cannot use its changed keyring, and keeps the previous one",
        next_step: "install the newest keyring before the node restarts",
    }
    /// The log has retired the key set or ticket key that is active in the node's keyring.
    KEYRING_OBSOLETE {
        severity: Failure, unready: Some(NotReadyCode::NoQuorum), alert: critical("MusterKeyringObsolete", "1m"),
        cause: "the cluster has retired this node's active keys, so the node has stopped serving",
        next_step: "install the newest keyring on this node",
    }
    /// The log records a rotation step or a theft that the node's keyring lacks.
    KEYRING_BEHIND {
        is_confidential: true, alert: warning("MusterKeyringBehind", "15m"),
        cause: "the node's keyring is older than that of the cluster",
        next_step: "install the newest keyring on this node",
    }
    /// The node's keyring has a stolen key set or ticket key, or its active key of any purpose is stolen.
    STOLEN_KEYS_ACCEPTED {
        is_confidential: true, alert: warning("MusterStolenKeysAccepted", "1m"),
        cause: "keys that were declared stolen are still accepted",
        next_step: "run `muster keys status`, and finish the steps in docs/operate/theft.md",
    }
    /// The state has secrets under a key that is not in the keyring.
    KEYS_LACKING {
        severity: Failure, alert: critical("MusterSecretsWithoutKey", "1m"),
        cause: "a key is missing from the keyring, so the node rejects terminals",
        next_step: "install the keyring that contains the key",
    }
    /// Within three days of a restore, more than one in a hundred terminals has not returned, or one waits for its code.
    FLEET_RETURNING {
        seen: ByAllNodes, alert: warning("MusterFleetReturning", "90m"),
        cause: "the cluster was restored from a backup, and some terminals have not reconnected",
        next_step: "wait for the terminals in `muster device list --silent`, up to 90 minutes for agents before 0.2.0; \
            customers in `muster device list --activation-lost` must enter their codes",
    }
    /// One of the next three issues applies, and nine in ten of the silent terminals are on banned sources.
    TERMINALS_BANNED {
        severity: Failure, seen: ByAllNodes, alert: critical("MusterTerminalsBanned", "2m"),
        cause: "most terminals are silent, because their source is banned",
        next_step: "if the ban is a mistake, undo it: `muster bulk-change list` and `muster source bans` show who issued it",
    }
    /// All terminals are silent, and the node refuses messages or logins.
    TERMINALS_REFUSED {
        severity: Failure, alert: critical("MusterTerminalsRefused", "2m"),
        cause: "terminals are reaching the cluster, but all of them are rejected",
        next_step: "check `muster source bans`, and run `muster-agent doctor` on a terminal",
    }
    /// Ten or more terminals are silent, and less than 1% are sending heartbeats.
    TERMINALS_SILENT {
        severity: Failure, seen: ByAllNodes, alert: critical("MusterTerminalsSilent", "2m"),
        cause: "all terminals are silent",
        next_step: "check the NATS address, certificate and credentials with `muster-agent doctor` on a terminal",
    }
    /// Fewer than half as many terminals are sending heartbeats as an hour ago, and ten or more are missing.
    HEARTBEATS_FELL {
        seen: ByAllNodes, alert: critical("MusterHeartbeatsFell", "10m"),
        expression: Some(r#"max(muster_trouble{code=~"HEARTBEATS_FELL|TERMINALS_SILENT|TERMINALS_REFUSED"}) == 1"#),
        cause: "the number of terminals sending heartbeats has dropped by more than half",
        next_step: "check NATS and the network in the regions that `muster status --watch` shows as silent",
    }
    /// The next issue applies, but would not without the terminals on banned sources.
    DEVICES_BANNED {
        seen: ByAllNodes, alert: warning("MusterDevicesBanned", "15m"),
        cause: "more devices than usual are silent, because their source is banned",
        next_step: "if the ban is a mistake, undo it: `muster bulk-change list` and `muster source bans` show who issued it",
    }
    /// More than 1% of terminals are silent beyond twice the count of a day ago, or a whole region is silent.
    DEVICES_SILENT {
        seen: ByAllNodes, alert: warning("MusterDevicesSilent", "15m"),
        expression: Some(r#"max(muster_trouble{code=~"DEVICES_SILENT|TERMINALS_SILENT|TERMINALS_REFUSED"}) == 1"#),
        cause: "more devices than usual are silent",
        next_step: "check NATS and the network in their regions; `muster device list --silent` lists the devices",
    }
    /// More than one in a hundred verdicts of the last minute took longer than a second.
    VERDICTS_SLOW {
        is_confidential: true, alert: warning("MusterVerdictsSlow", "10m"),
        cause: "more than 1% of verdicts take longer than a second",
        next_step: "check `muster_disk_fsync_seconds` and the load on the nodes",
    }

    /// Two states have different digests at one index, or a checkpoint does not match the log or the cluster's key.
    STATE_DIFFERS {
        severity: Failure, is_confidential: true, alert: critical("MusterStateDiffers", "0s"),
        cause: "the members' states or logs differ, so automation stopped",
        next_step: "run `muster log verify` on the data directories of all nodes",
    }
    /// The circuit breaker is open, for the fleet or for a lot or region.
    BREAKER_OPEN {
        severity: Failure, seen: ByAllNodes, is_confidential: true, alert: warning("MusterBreakerOpen", "0s"),
        cause: "the circuit breaker stopped automation",
        next_step: "review `muster case list` and `muster approval list`, then decide the stopped rule with `muster case decide --rule NAME`, or resume all automation with `muster operation reset-breaker --reason …`",
    }
    /// An adopted rule or policy is of a kind that is known to harm legitimate customers.
    HARMFUL_RULE {
        seen: ByAllNodes, is_confidential: true, alert: warning("MusterHarmfulRule", "30m"),
        cause: "an active rule harms legitimate customers",
        next_step: "adopt the replacement rule that `muster status` recommends",
    }
    /// A rollout has stalled.
    ROLLOUT_STALLED {
        seen: ByAllNodes, is_confidential: true, alert: warning("MusterRolloutStalled", "15m"),
        cause: "a rollout is stalled",
        next_step: "run `muster rollout status` to see what it is waiting for",
    }
    /// An event has waited five minutes for one receiver, or the changes of more than 1,000 entries wait.
    WEBHOOK_WAITS {
        is_confidential: true, alert: warning("MusterWebhookWaits", "15m"),
        cause: "a webhook receiver is slow or down",
        next_step: "run `muster webhook test` on the leader to see how the receiver responds",
    }
    /// The nodes report different digests of their receivers.
    WEBHOOKS_DIFFER {
        seen: FromOutside, alert: warning("MusterWebhooksDiffer", "30m"),
        expression: Some("max(muster_webhook_receivers_digest) != min(muster_webhook_receivers_digest)"),
        cause: "the nodes have different webhook receivers, so a leader change would redirect events",
        next_step: "configure the same `[[webhooks]]` on every node",
    }

    /// No node with a quorum answered a read.
    OLD_STATE {
        seen: FromOutside,
        cause: "the data shown may be missing changes",
        next_step: "`muster status` shows which nodes can reach each other",
    }
    /// An answer names a kind that this program does not know.
    PROGRAM_OLDER {
        seen: FromOutside,
        cause: "the cluster is newer than this client",
        next_step: "upgrade this client; it omits items of kinds that it does not know",
    }

    /// A certificate of the node, of a server in `nats.urls`, or of a CA in use expires within a week, or has expired.
    CERTIFICATE_ENDS_SOON {
        alert: critical("MusterCertificateEndsSoon", "5m"),
        cause: "a node, nats-server or CA certificate expires within a week",
        next_step: "renew it now with `muster cluster certify`, or with its original issuer",
    }
    /// The same, within 30 days.
    CERTIFICATE_ENDS {
        alert: warning("MusterCertificateEnds", "1h"),
        cause: "a node, nats-server or CA certificate expires within a month",
        next_step: "renew it with `muster cluster certify`, or with its original issuer",
    }
    /// A client certificate that was used with this node in the last week expires within a week.
    OPERATOR_CERTIFICATE_ENDS_SOON {
        alert: warning("MusterOperatorCertificateEndsSoon", "5m"),
        cause: "the certificate of an operator or API client expires within a week",
        next_step: "if access is still needed, issue a new certificate now with `muster token certificate`",
    }
    /// The same, within 30 days.
    OPERATOR_CERTIFICATE_ENDS {
        alert: warning("MusterOperatorCertificateEnds", "1h"),
        cause: "the certificate of an operator or API client expires within a month",
        next_step: "if access is still needed, issue a new certificate with `muster token certificate`",
    }
}
