//! The entries, causes before their effects. The comment of each says how it is detected.

use super::Seen::{ByAllNodes, ByNode, FromOutside};
use super::Severity::{Failure, Outage, Warning};
use super::{Alert, NotReadyCode, Trouble};

/// The fields that an entry leaves out.
const USUAL: Trouble = Trouble {
    code: "",
    severity: Warning,
    unready: None,
    seen: ByNode,
    is_confidential: false,
    alert: None,
    expression: None,
    cause: "",
    next_step: "",
};

const fn warning(name: &'static str, after: &'static str) -> Option<Alert> {
    Some(Alert { name, label: "warning", after })
}

const fn critical(name: &'static str, after: &'static str) -> Option<Alert> {
    Some(Alert { name, label: "critical", after })
}

macro_rules! troubles {
    ($($(#[$doc:meta])+ $code:ident { $($field:ident: $value:expr,)+ })+) => {
        $(
            $(#[$doc])+
            pub static $code: Trouble = Trouble { code: stringify!($code), $($field: $value,)+ ..USUAL };
        )+
        /// Every entry.
        pub static ALL: &[&Trouble] = &[$(&$code),+];
    };
}

troubles! {
    /// A node refuses the token or the certificate of the context.
    ACCESS_REFUSED {
        severity: Outage, seen: FromOutside,
        cause: "a node refuses the token or the certificate of this context",
        next_step: "use a token that is in `api.tokens` of the node, or a valid certificate of `muster cluster enrol`",
    }
    /// The TLS handshake with a node fails at its certificate.
    API_UNTRUSTED {
        severity: Outage, seen: FromOutside,
        cause: "the certificate of a node does not fit this context",
        next_step: "check that `ca` of the context is this cluster's, and that the certificate is valid for the host in `apis`",
    }
    /// The answer is no TLS, or not that of the operators' API.
    NOT_A_NODE {
        severity: Outage, seen: FromOutside,
        cause: "another program answers at an address of this context",
        next_step: "write the address of `api.listen` into `apis` of the context, not that of NATS or of the peers",
    }
    /// No answer comes from an address of the context.
    NODE_AWAY {
        severity: Outage, seen: FromOutside,
        alert: warning("MusterNodeAway", "2m"), expression: Some(r#"up{job="muster"} == 0"#),
        cause: "a node does not answer",
        next_step: "check its address, its machine and its log; `muster node --config …` starts it",
    }
    /// Half of the voters or fewer answer, and those report nothing against their leader.
    TOO_FEW_ANSWER {
        severity: Outage, seen: FromOutside,
        alert: critical("MusterOutOfReach", "30s"), expression: Some("absent(muster_raft_leads)"),
        cause: "too few nodes answer to tell how the cluster is",
        next_step: "check that the nodes run, and the addresses, the token and the authority with which they are asked",
    }

    /// The API runs, and the log is not open yet.
    STARTING {
        severity: Outage, unready: Some(NotReadyCode::Starting),
        cause: "the log is being opened, or repaired from the other members",
        next_step: "wait; the node's log tells how far it is",
    }
    /// The node got SIGTERM.
    DRAINING {
        severity: Outage, unready: Some(NotReadyCode::Draining),
        cause: "the node is about to stop",
        next_step: "ask another node",
    }
    /// Raft reports a fatal error.
    STOPPED {
        severity: Outage, unready: Some(NotReadyCode::Stopped),
        cause: "storage or raft failed, and the node is about to end",
        next_step: "read the node's log, and start it again",
    }

    /// A call to the disk in the folder of the log has not returned for 5 s.
    DISK_HANGS {
        severity: Outage, unready: Some(NotReadyCode::NoQuorum), alert: critical("MusterDiskHangs", "30s"),
        cause: "the disk of the log does not finish a write",
        next_step: "check the disk or volume of this node (`dmesg`); the node goes on when the write returns",
    }
    /// Less is free than `limits.disk_reserve_bytes`.
    NO_ROOM {
        severity: Failure, unready: Some(NotReadyCode::NoRoom), alert: critical("MusterNoRoom", "1m"),
        cause: "the disk is nearly full, so the node accepts nothing",
        next_step: "free space on its disk, or let `[retention]` remove old segments; it goes on by itself",
    }
    /// The free space falls, and reaches the reserve within two days. No working archive makes room.
    DISK_FULL_SOON {
        alert: critical("MusterDiskFullSoon", "5m"),
        cause: "the disk will be full within two days, and those of the other nodes probably too",
        next_step: "enlarge the disk now, or give the node a working archive and `make_room` in `[retention]`",
    }
    /// The same, within two weeks.
    DISK_FILLING {
        alert: warning("MusterDiskFilling", "1h"),
        cause: "the disk will be full within two weeks",
        next_step: "enlarge the disk, or give the node a working archive and `make_room` in `[retention]`",
    }
    /// The free space in `retention.archive_directory` falls, and ends within two weeks.
    ARCHIVE_FILLING {
        alert: warning("MusterArchiveFilling", "1h"),
        cause: "the disk of the archive will be full within two weeks",
        next_step: "enlarge that disk, or move the oldest segments to cold storage",
    }
    /// Less than 5 GB are free.
    DISK_LOW {
        alert: warning("MusterDiskNearlyFull", "5m"), expression: Some(r#"muster_trouble{code=~"DISK_LOW|NO_ROOM"} == 1"#),
        cause: "little space is left for the data",
        next_step: "enlarge the disk, or let `[retention]` remove old segments",
    }
    /// A call to the disk outside of the folder of the log has not returned for a minute.
    FOLDER_HANGS {
        alert: warning("MusterFolderHangs", "5m"),
        cause: "the folder of the archive or of the snapshots does not answer",
        next_step: "check the mount of that folder; the log grows until it answers",
    }
    /// Another member saw a later term or more entries on this node's disk than it holds.
    OLDER_DISK {
        severity: Failure, unready: Some(NotReadyCode::Lagging), alert: critical("MusterOlderDisk", "1m"),
        cause: "the node came back with an older copy of its disk, so it counts for no majority",
        next_step: "start all other voters; then it catches up by itself",
    }
    /// A node with an older disk went on after a restart of all, and a voter has not followed since.
    WENT_ON_WITHOUT_VOTER {
        severity: Failure, alert: critical("MusterWentOnWithoutVoter", "1m"),
        cause: "the cluster went on from an older disk, and an absent voter may have entries that it lacks",
        next_step: "run `muster cluster restored`, then start that voter or remove it",
    }
    /// The leader's log contradicts an entry that the node knows committed.
    HISTORY_DIFFERS {
        severity: Failure, unready: Some(NotReadyCode::Lagging), alert: critical("MusterHistoryDiffers", "0s"),
        cause: "the other members went on without entries that this node has, so it takes no part",
        next_step: "keep its data directory, which shows what was lost, and replace the node",
    }
    /// A segment file is missing from the folder of the log, in two checks that are 2 s apart.
    LOG_FILES_MISSING {
        severity: Failure, alert: critical("MusterLogFilesMissing", "0s"),
        cause: "segment files were deleted from the node's log",
        next_step: "stop whatever deletes them, and keep the other nodes running; copy the files back from a backup",
    }
    /// The daily check or a start found a damaged segment.
    LOG_DAMAGED {
        alert: warning("MusterLogDamaged", "0s"),
        cause: "the node found damage in its log, and mends it from its peers",
        next_step: "check the disk; `log/damaged.json` names the file",
    }
    /// The id in the archive's folder is missing, or differs from the one in the data directory.
    ARCHIVE_MISSING {
        severity: Failure, alert: critical("MusterArchiveMissing", "5m"),
        cause: "the archive is not mounted or was replaced, so nothing is archived, and backups fail",
        next_step: "mount the archive's disk; if that folder is the right one, or the archive is lost, run `muster cluster adopt-archive`",
    }
    /// Retention finds a segment in the archive that does not continue the one before it.
    ARCHIVE_MIXED {
        severity: Failure, alert: warning("MusterArchiveMixed", "15m"),
        cause: "the archive has segments of two histories",
        next_step: "move the segments of the earlier history to another folder",
    }
    /// The last attempt of retention failed.
    ARCHIVE_FAILS {
        alert: warning("MusterArchiveFails", "15m"),
        expression: Some(r#"muster_trouble{code=~"ARCHIVE_FAILS|ARCHIVE_MIXED"} == 1"#),
        cause: "the log cannot be archived, so nothing is removed from the node",
        next_step: "check the space, the mount and the rights of `retention.archive_directory`",
    }
    /// The last good backup of the node is older than the `--max-age` of that backup.
    BACKUP_OLD {
        alert: critical("MusterBackupOld", "1m"),
        cause: "the last good backup of the node is too old",
        next_step: "read the output of the backup job: `journalctl -u muster-backup`",
    }
    /// No node has recorded a backup.
    NO_BACKUP {
        seen: FromOutside, alert: warning("MusterNoBackup", "6h"), expression: Some("max(muster_backup_age_seconds) < 0"),
        cause: "no node has been backed up",
        next_step: "set up scheduled backups: `systemctl enable --now muster-backup.timer`",
    }

    /// The clock is more than 5 s from the median of the peers'.
    CLOCK_OFF {
        alert: warning("MusterClockOff", "5m"),
        cause: "the clock is off those of the other members, so the node does not lead",
        next_step: "repair the time service of its machine",
    }
    /// A majority of the wall clocks moved more than 5 s further than the time that passed.
    CLOCKS_JUMPED {
        alert: critical("MusterClocksJumped", "30s"),
        cause: "the clocks of the members jumped forward, and the log will follow them within 15 minutes",
        next_step: "if the new time is wrong, correct the time service now, and restart no node before that",
    }
    /// The log's time is more than 30 s ahead of a clock that a majority agrees with.
    LOG_TIME_AHEAD {
        alert: warning("MusterLogTimeAhead", "5m"),
        cause: "log time is ahead of the clocks, and runs at three quarters of their speed until they meet",
        next_step: "if the clocks are behind, correct them; if they were ahead, wait, and renew licenses that ended too early",
    }
    /// No member of a region answers, neither here nor to the leader.
    REGION_DARK {
        severity: Failure, seen: FromOutside,
        cause: "no node of a region answers",
        next_step: "check the network links of that region, then its machines",
    }
    /// A member did not answer the question that the node asks each second.
    PEER_LOST {
        alert: warning("MusterPeerLost", "5m"),
        cause: "the node does not reach another member",
        next_step: "check that the member runs, and the network and the certificates between the two",
    }
    /// The node was restored, and a voter does not answer, or was restored in another way.
    RESTORE_WAITS {
        severity: Outage, unready: Some(NotReadyCode::NoLeader), alert: critical("MusterRestoreWaits", "5m"),
        cause: "the node was restored from a backup, and waits for other members before an election",
        next_step: "restore and start those members; if one is gone for good, stop this node, run `muster cluster restore` again with `--without`, and start it",
    }
    /// Raft knows no leader; from outside, no majority of the voters names the same one.
    NO_LEADER {
        severity: Outage, unready: Some(NotReadyCode::NoLeader),
        // A cluster that does not answer at all has no such series.
        alert: critical("MusterNoLeader", "30s"), expression: Some("(sum(muster_raft_leads) or vector(0)) < 1"),
        cause: "no node leads, so nothing can be decided",
        next_step: "see that a majority of the members runs and reaches each other",
    }
    /// No majority confirmed the leader for two election timeouts, or the leader does not answer a follower.
    NO_QUORUM {
        severity: Outage, unready: Some(NotReadyCode::NoQuorum), alert: warning("MusterNoQuorum", "1m"),
        cause: "the node is in touch with no majority",
        next_step: "look at the troubles of the other members, and at the network between them",
    }
    /// No member applied an entry for 10 s, though a leader writes one each second.
    LOG_STANDS_STILL {
        severity: Outage, unready: Some(NotReadyCode::NoQuorum), alert: critical("MusterLogStandsStill", "30s"),
        cause: "a leader and a majority answer, but nothing is committed",
        next_step: "look at the disks and clocks of the members; if they are well, restart the leader",
    }
    /// More than `api.ready_lag_entries` behind, or 5 s behind the leader.
    LAGGING {
        severity: Failure, unready: Some(NotReadyCode::Lagging), alert: warning("MusterNodeLags", "5m"),
        cause: "the node is behind the leader",
        next_step: "wait: it catches up by itself; if not, check its disk and its link to the leader",
    }
    /// The shortest of 60 to 300 round trips to a voter is too long for `[raft]`.
    TIMERS_DO_NOT_FIT {
        alert: warning("MusterTimersDoNotFit", "15m"),
        cause: "the timers of raft are too short for the distance between the members",
        next_step: "set `raft.round_trip_ms` on every node, and restart them one at a time",
    }

    /// A new TLS handshake with each server of `nats.urls`, every 5 s: all fail, and a certificate has expired.
    NATS_CERTIFICATE_EXPIRED {
        severity: Failure, unready: Some(NotReadyCode::NoBus), alert: critical("MusterNatsCertificateExpired", "1m"),
        cause: "the certificate of nats-server has expired, so no terminal can connect",
        next_step: "give nats-server a new certificate, and reload it",
    }
    /// The node has no connection, and the same handshake fails at the certificate for another reason.
    NATS_UNTRUSTED {
        severity: Failure, unready: Some(NotReadyCode::NoBus), alert: critical("MusterNatsUntrusted", "1m"),
        cause: "nats-server runs, but the node does not trust its certificate",
        next_step: "check that `nats.ca_file` signed the certificate, and that the host of `nats.urls` is a name in it",
    }
    /// The server refuses the login or a subscription, or is too old.
    NATS_REFUSES {
        severity: Failure, unready: Some(NotReadyCode::NoBus), alert: critical("MusterNatsRefusesLogin", "1m"),
        cause: "nats-server runs, but the node cannot use it",
        next_step: "correct what it names: this node's login in `nats`, its user's rights, or the server's version",
    }
    /// The node has no connection, for none of the reasons above.
    NATS_UNREACHABLE {
        severity: Failure, unready: Some(NotReadyCode::NoBus), alert: warning("MusterNatsUnreachable", "1m"),
        cause: "NATS cannot be reached",
        next_step: "see that a NATS server of `nats.urls` runs",
    }
    /// The server reported within 10 s that it dropped an answer for lack of a right.
    NATS_DROPS_ANSWERS {
        severity: Failure, alert: critical("MusterNatsDropsAnswers", "1m"),
        cause: "nats-server does not let the node answer, so terminals get no verdicts",
        next_step: "give the nodes' user the right to publish that `muster source` writes, and reload the server",
    }
    /// A server of `nats.urls` refused a new connection for that reason within the last minute.
    NATS_FULL {
        severity: Failure, alert: critical("MusterNatsFull", "1m"),
        cause: "a NATS server has reached `max_connections`, so more terminals cannot connect",
        next_step: "raise `max_connections` and the limit of open files of that server, and reload it; or add a server",
    }
    /// The node has a connection, but two new ones in a row to a server of `nats.urls` failed.
    NATS_SERVER_FAILS {
        alert: warning("MusterNatsServerFails", "5m"),
        cause: "a NATS server takes no new connections",
        next_step: "check that server: whether it runs, its certificate, and its limits of connections and open files",
    }
    /// The gate has no connection of its own, or could not read a request of the server within 10 s.
    GATE_FAILS {
        alert: critical("MusterGateFails", "1m"),
        cause: "the node cannot admit terminals to NATS",
        next_step: "give nats-server the configuration that `muster source gate` writes with this keyring, and restart it",
    }
    /// The node could serve, and has no subscriptions.
    NOT_JOINED {
        severity: Failure, unready: Some(NotReadyCode::NotJoined),
        cause: "it has not joined the NATS queue group",
        next_step: "wait a second; if it stays so, the node's log says why",
    }

    /// The state has secrets under a key that is not in the keyring.
    KEYS_LACKING {
        severity: Failure, alert: critical("MusterSecretsWithoutKey", "1m"),
        cause: "the keyring lacks a key, so the node refuses terminals",
        next_step: "give it the keyring that has the key, and restart it",
    }
    /// Within three days of a restore, more than one in a hundred terminals has not returned, or one waits for its code.
    FLEET_RETURNING {
        seen: ByAllNodes, alert: warning("MusterFleetReturning", "90m"),
        cause: "the cluster was restored from a backup, and some terminals have not returned",
        next_step: "wait for those of `muster device list --silent`, up to 90 minutes for agents before 0.2.0; the customers of `muster device list --activation-lost` must enter their codes",
    }
    /// One of the next three, and nine in ten of the silent terminals are on banned sources.
    TERMINALS_BANNED {
        severity: Failure, seen: ByAllNodes, alert: critical("MusterTerminalsBanned", "2m"),
        cause: "most terminals are silent, because their source is banned",
        next_step: "if the ban is wrong, undo it: `muster large-change list` and `muster source bans` say who ordered it",
    }
    /// All terminals are silent, and the node refuses messages or logins.
    TERMINALS_REFUSED {
        severity: Failure, alert: critical("MusterTerminalsRefused", "2m"),
        cause: "terminals reach the cluster, and all of them are refused",
        next_step: "look at `muster source bans`, and run `muster-agent doctor` on a terminal",
    }
    /// Ten terminals or more are silent, and less than one in a hundred is heard.
    TERMINALS_SILENT {
        severity: Failure, seen: ByAllNodes, alert: critical("MusterTerminalsSilent", "2m"),
        cause: "all terminals are silent",
        next_step: "check the address, the certificate and the logins of NATS with `muster-agent doctor` on a terminal",
    }
    /// Fewer than half of the terminals of an hour ago are heard, and ten or more are missing.
    HEARTBEATS_FELL {
        seen: ByAllNodes, alert: critical("MusterHeartbeatsFell", "10m"),
        expression: Some(r#"max(muster_trouble{code=~"HEARTBEATS_FELL|TERMINALS_SILENT|TERMINALS_REFUSED"}) == 1"#),
        cause: "fewer than half of the terminals are heard that were before",
        next_step: "check NATS and the network of the regions that `muster top` shows as silent",
    }
    /// As the next one, and no longer so without the terminals on banned sources.
    DEVICES_BANNED {
        seen: ByAllNodes, alert: warning("MusterDevicesBanned", "15m"),
        cause: "more devices than usual are silent, because their source is banned",
        next_step: "if the ban is wrong, undo it: `muster large-change list` and `muster source bans` say who ordered it",
    }
    /// More than one in a hundred is silent, beyond twice the number of a day ago; or all of a region.
    DEVICES_SILENT {
        seen: ByAllNodes, alert: warning("MusterDevicesSilent", "15m"),
        expression: Some(r#"max(muster_trouble{code=~"DEVICES_SILENT|TERMINALS_SILENT|TERMINALS_REFUSED"}) == 1"#),
        cause: "more devices than usual are silent",
        next_step: "check NATS and the network of their regions; `muster device list --silent` names the devices",
    }
    /// More than one in a hundred verdicts of the last minute took longer than a second.
    VERDICTS_SLOW {
        is_confidential: true, alert: warning("MusterVerdictsSlow", "10m"),
        cause: "one in a hundred verdicts takes longer than a second",
        next_step: "look at `muster_disk_fsync_seconds`, and at the load of the nodes",
    }

    /// Two states have different digests at one index, or a checkpoint does not fit the log or the cluster's key.
    STATE_DIFFERS {
        severity: Failure, is_confidential: true, alert: critical("MusterStateDiffers", "0s"),
        cause: "the members differ in their states or logs, so automation stopped",
        next_step: "run `muster log verify` with the folders of all nodes",
    }
    /// The breaker is open, for the fleet or for a lot or region.
    BREAKER_OPEN {
        severity: Failure, seen: ByAllNodes, is_confidential: true, alert: warning("MusterBreakerOpen", "0s"),
        cause: "the breaker stopped automation",
        next_step: "look at `muster case list` and `muster operation held`; then `muster operation reset-breaker --reason …` lets it go on",
    }
    /// An adopted scenario or policy is of a kind that is known to hit honest customers.
    HARMFUL_RULE {
        seen: ByAllNodes, is_confidential: true, alert: warning("MusterHarmfulRule", "30m"),
        cause: "a rule in force harms honest customers",
        next_step: "adopt the rule that `muster cluster status` names as the remedy",
    }
    /// A rollout has stalled.
    ROLLOUT_STALLED {
        seen: ByAllNodes, is_confidential: true, alert: warning("MusterRolloutStalled", "15m"),
        cause: "a rollout does not go on by itself",
        next_step: "`muster update status` says what it waits for",
    }
    /// An event has waited five minutes for one receiver, or the changes of more than 1,000 entries wait.
    WEBHOOK_WAITS {
        is_confidential: true, alert: warning("MusterWebhookWaits", "15m"),
        cause: "a receiver of webhooks is slow or dead",
        next_step: "run `muster webhook test` on the leader to see what the receiver answers",
    }
    /// The nodes report different digests of their receivers.
    WEBHOOKS_DIFFER {
        seen: FromOutside, alert: warning("MusterWebhooksDiffer", "30m"),
        expression: Some("max(muster_webhook_receivers_digest) != min(muster_webhook_receivers_digest)"),
        cause: "after a change of leader other receivers would get the events",
        next_step: "give every node the same `[[webhooks]]`",
    }

    /// No node with a quorum answered a read.
    OLD_STATE {
        seen: FromOutside,
        cause: "what is shown may lack changes",
        next_step: "`muster cluster status` shows which nodes reach each other",
    }
    /// An answer names a kind that this program does not know.
    PROGRAM_OLDER {
        seen: FromOutside,
        cause: "the cluster is newer than this program",
        next_step: "upgrade this program, which leaves out what has this kind",
    }

    /// A certificate of the node, of a server of `nats.urls`, or of an authority in use ends within a week, or has ended.
    CERTIFICATE_ENDS_SOON {
        alert: critical("MusterCertificateEndsSoon", "5m"),
        cause: "a certificate of a node, a nats-server or an authority ends within a week",
        next_step: "renew it now with `muster cluster certify`, or where it came from",
    }
    /// The same, within 30 days.
    CERTIFICATE_ENDS {
        alert: warning("MusterCertificateEnds", "1h"),
        cause: "a certificate of a node, a nats-server or an authority ends within a month",
        next_step: "renew it with `muster cluster certify`, or where it came from",
    }
    /// A certificate with which somebody asked this node in the last week ends within a week.
    OPERATOR_CERTIFICATE_ENDS_SOON {
        alert: warning("MusterOperatorCertificateEndsSoon", "5m"),
        cause: "the certificate of an operator or a program ends within a week",
        next_step: "if the access is to go on, make a new one now with `muster cluster enrol`",
    }
    /// The same, within 30 days.
    OPERATOR_CERTIFICATE_ENDS {
        alert: warning("MusterOperatorCertificateEnds", "1h"),
        cause: "the certificate of an operator or a program ends within a month",
        next_step: "if the access is to go on, make a new one with `muster cluster enrol`",
    }
}
