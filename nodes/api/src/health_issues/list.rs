//! The first part of the catalog, with causes before their effects. Each entry's comment says how it is detected.

use super::Seen::FromOutside;
use super::Severity::{Failure, Outage};
use super::define::{USUAL, critical, health_issues, warning};
use super::{HealthIssue, NotReadyCode};

health_issues! {
    /// A node rejects the token or certificate of the CLI context.
    ACCESS_REFUSED {
        severity: Outage, seen: FromOutside,
        cause: "a node rejects this context's token or certificate",
        next_step: "use a token listed in the node's `api.tokens`, or a valid certificate from `muster token certificate`",
    }
    /// The TLS handshake with a node fails on its certificate.
    API_UNTRUSTED {
        severity: Outage, seen: FromOutside,
        cause: "a node's certificate is not trusted by this context",
        next_step: "check this host's clock, that the context's `ca` is this cluster's CA, and that the certificate has not expired and covers the host in `apis`",
    }
    /// The response is not TLS, or not from Muster's API.
    NOT_A_NODE {
        severity: Outage, seen: FromOutside,
        cause: "an address in this context belongs to something other than a node's API",
        next_step: "set the context's `apis` to the `api.listen` address, not the NATS or peer address",
    }
    /// An address in the CLI context does not respond.
    NODE_AWAY {
        severity: Outage, seen: FromOutside,
        alert: warning("MusterNodeAway", "2m"), expression: Some(r#"up{job="muster"} == 0"#),
        cause: "a node is not responding",
        next_step: "check its address, its machine and its log; if it is not running, start it with `muster node --config …`",
    }
    /// Half of the voters or fewer respond, and those report no problem with their leader.
    TOO_FEW_ANSWER {
        severity: Outage, seen: FromOutside,
        alert: critical("MusterOutOfReach", "30s"), expression: Some("absent(muster_raft_leads)"),
        cause: "too few nodes are responding to determine the cluster's health",
        next_step: "check that the nodes are running, and check the addresses, token and CA used to reach them",
    }

    /// The API runs, and the log is not open yet.
    STARTING {
        severity: Outage, unready: Some(NotReadyCode::Starting),
        cause: "the node is opening its log, or repairing it from the other members",
        next_step: "wait; the node's log shows the progress",
    }
    /// The node got SIGTERM.
    DRAINING {
        severity: Outage, unready: Some(NotReadyCode::Draining),
        cause: "the node is shutting down",
        next_step: "use another node",
    }
    /// Raft reports a fatal error.
    STOPPED {
        severity: Outage, unready: Some(NotReadyCode::Stopped),
        cause: "storage or Raft failed, and the node is about to exit",
        next_step: "check the node's log, then restart it",
    }

    /// A disk call in the log directory has not returned for 5 s.
    DISK_HANGS {
        severity: Outage, unready: Some(NotReadyCode::NoQuorum), alert: critical("MusterDiskHangs", "30s"),
        cause: "a write to the log's disk is hanging",
        next_step: "check this node's disk or volume (`dmesg`); the node continues when the write completes",
    }
    /// Free space is below `limits.disk_reserve_bytes`.
    NO_ROOM {
        severity: Failure, unready: Some(NotReadyCode::NoRoom), alert: critical("MusterNoRoom", "1m"),
        cause: "the disk is nearly full, so the node accepts no writes",
        next_step: "free up disk space, or configure `[retention]` to remove old segments; the node resumes automatically",
    }
    /// Free space is falling and will reach the reserve within two days, and no working archive frees space.
    DISK_FULL_SOON {
        alert: critical("MusterDiskFullSoon", "5m"),
        cause: "the disk will be full within two days, and the other nodes' disks probably will too",
        next_step: "enlarge the disk now, or configure a working archive and `make_room` in `[retention]`",
    }
    /// The same, within two weeks.
    DISK_FILLING {
        alert: warning("MusterDiskFilling", "1h"),
        cause: "the disk will be full within two weeks",
        next_step: "enlarge the disk, or configure a working archive and `make_room` in `[retention]`",
    }
    /// Free space in `retention.archive_directory` is falling and will run out within two weeks.
    ARCHIVE_FILLING {
        alert: warning("MusterArchiveFilling", "1h"),
        cause: "the archive disk will be full within two weeks",
        next_step: "enlarge that disk, or move the oldest segments to cold storage",
    }
    /// Less than 5 GB are free.
    DISK_LOW {
        alert: warning("MusterDiskNearlyFull", "5m"), expression: Some(r#"muster_trouble{code=~"DISK_LOW|NO_ROOM"} == 1"#),
        cause: "the data disk is low on space",
        next_step: "enlarge the disk, or configure `[retention]` to remove old segments",
    }
    /// A disk call outside the log directory has not returned for a minute.
    FOLDER_HANGS {
        alert: warning("MusterFolderHangs", "5m"),
        cause: "the archive or snapshot directory is not responding",
        next_step: "check that directory's mount; the log keeps growing until it responds",
    }
    /// Another member saw a later term or more entries on this node's disk than it has now.
    OLDER_DISK {
        severity: Failure, unready: Some(NotReadyCode::Lagging), alert: critical("MusterOlderDisk", "1m"),
        cause: "the node restarted with an older copy of its disk, so it does not count toward a quorum",
        next_step: "start all other voters; the node then catches up automatically",
    }
    /// The cluster continued from a node with an older disk after all nodes restarted, and a voter has not rejoined
    /// since.
    WENT_ON_WITHOUT_VOTER {
        severity: Failure, alert: critical("MusterWentOnWithoutVoter", "1m"),
        cause: "the cluster continued from an older disk, and an absent voter may have entries that the cluster lacks",
        next_step: "run `muster cluster restored`, then start that voter or remove it",
    }
    /// The leader's log contradicts an entry that the node knows to be committed.
    HISTORY_DIFFERS {
        severity: Failure, unready: Some(NotReadyCode::Lagging), alert: critical("MusterHistoryDiffers", "0s"),
        is_data_loss: true,
        cause: "the other members continued without entries that this node has, so it is not participating",
        next_step: "keep its data directory, which shows what was lost, and replace the node",
    }
    /// At startup, the log of the only voter ended before its last synced entry, or had a torn end after a reboot.
    WRITES_LOST {
        severity: Failure, alert: critical("MusterWritesLost", "0s"),
        cause: "the disk of the only node has lost the end of the log, which may have included confirmed writes",
        next_step: "acknowledge the loss with `muster cluster restored`, repeat the most recent changes, and check the disk",
    }
    /// A segment file is missing from the folder of the log, in two checks that are 2 s apart.
    LOG_FILES_MISSING {
        severity: Failure, alert: critical("MusterLogFilesMissing", "0s"),
        cause: "segment files were deleted from the node's log",
        next_step: "stop whatever deletes them, and keep the other nodes running; copy the files back from a backup",
    }
    /// The daily scrub or a node's startup found a damaged segment.
    LOG_DAMAGED {
        alert: warning("MusterLogDamaged", "0s"),
        cause: "the node found damage in its log, and is repairing it from its peers",
        next_step: "check the disk; `log/damaged.json` names the file",
    }
    /// The id in the archive's folder is missing, or differs from the one in the data directory.
    ARCHIVE_MISSING {
        severity: Failure, alert: critical("MusterArchiveMissing", "5m"),
        cause: "the archive is not mounted or was replaced, so nothing is archived, and backups fail",
        next_step: "mount the archive's disk; if the directory is correct, or the archive is lost, run `muster backup adopt-archive`",
    }
    /// Retention finds a segment in the archive that does not continue the one before it.
    ARCHIVE_MIXED {
        severity: Failure, alert: warning("MusterArchiveMixed", "15m"),
        cause: "the archive contains segments from two histories",
        next_step: "move the segments of the earlier history to another directory",
    }
    /// The last archiving attempt failed.
    ARCHIVE_FAILS {
        alert: warning("MusterArchiveFails", "15m"),
        expression: Some(r#"muster_trouble{code=~"ARCHIVE_FAILS|ARCHIVE_MIXED"} == 1"#),
        cause: "the log cannot be archived, so no segments are removed from the node",
        next_step: "check the free space, mount and permissions of `retention.archive_directory`",
    }
    /// The last good backup of the node is older than the `--max-age` of that backup.
    BACKUP_OLD {
        alert: critical("MusterBackupOld", "1m"),
        cause: "the node's last successful backup is too old",
        next_step: "check the output of the backup job: `journalctl -u muster-backup`",
    }
    /// The node, or the one from whose backup it was restored, has used `--upload`, but not within `--max-age`.
    UPLOADS_STOPPED {
        alert: critical("MusterUploadsStopped", "1m"),
        cause: "the node's backups no longer reach the off-site storage",
        next_step: "check `journalctl -u muster-backup`, and `backup.env` in the cluster directory",
    }
    /// The cluster has terminals, and no member has a current backup outside its own disk.
    NO_BACKUP {
        seen: FromOutside, alert: warning("MusterNoBackup", "6h"), expression: Some("min(muster_backup_missing) == 1"),
        cause: "no node has a backup outside its own disk",
        next_step: "schedule backups of at least one node to another disk, or upload them",
    }

    /// The clock is more than 5 s from the median of the peers'.
    CLOCK_OFF {
        alert: warning("MusterClockOff", "5m"),
        cause: "the node's clock differs from those of the other members, so it cannot be the leader",
        next_step: "fix time synchronization on its machine",
    }
    /// A majority of the wall clocks advanced more than 5 s beyond the elapsed time.
    CLOCKS_JUMPED {
        alert: critical("MusterClocksJumped", "30s"),
        cause: "the members' clocks jumped forward, and log time will follow within an hour",
        next_step: "if the new time is wrong, fix time synchronization now, and with several nodes, restart none until then",
    }
    /// Log time is ahead, and has ended licenses that would still run by the clocks.
    LICENSES_ENDED_EARLY {
        severity: Failure, alert: critical("MusterLicensesEndedEarly", "1m"),
        cause: "log time is ahead of the clocks, and has ended paid licenses",
        next_step: "if the clocks are behind, correct them; otherwise restore a backup from before the jump, or renew those licenses",
    }
    /// The log's time is more than 30 s ahead of a clock that a majority agrees with.
    LOG_TIME_AHEAD {
        alert: warning("MusterLogTimeAhead", "5m"),
        cause: "log time is ahead of the clocks, and runs at three quarters of normal speed until they catch up",
        next_step: "if the clocks are behind, correct them; if they were ahead by hours, wait; after a longer jump, restore a backup from before it",
    }
    /// No member of a region responds, either to this node or to the leader.
    REGION_DARK {
        severity: Failure, seen: FromOutside,
        cause: "no node in a region is responding",
        next_step: "check the network links of that region, then its machines",
    }
    /// A member did not respond to the poll that the node sends every second.
    PEER_LOST {
        alert: warning("MusterPeerLost", "5m"),
        cause: "the node cannot reach another member",
        next_step: "check that the member is running, and check the network and certificates between the two nodes",
    }
    /// A valid takeover statement names the node's generation.
    FENCED {
        severity: Outage, unready: Some(NotReadyCode::NoQuorum), alert: critical("MusterFenced", "1m"),
        cause: "a restore has replaced this node's history, so the node has stopped serving",
        next_step: "use the restored cluster, and repeat there what `muster backup fence writes` lists; if the \
            restore was a mistake, stop that cluster and run `muster backup fence lift`",
    }
    /// Before the takeover was signed, a node of another cluster replied that it has a majority.
    PREDECESSOR_RUNNING {
        severity: Outage, unready: Some(NotReadyCode::NoQuorum), alert: critical("MusterPredecessorRunning", "1m"),
        cause: "the restored cluster is waiting, because it found its predecessor running",
        next_step: "to keep the predecessor, stop the restored nodes; to fence it, run `muster backup take-over`",
    }
    /// A node of another generation replies that it is serving, or terminals present its tickets.
    TWO_CLUSTERS {
        severity: Failure, is_confidential: true, alert: critical("MusterTwoClusters", "1m"),
        cause: "another cluster with the same ID is serving",
        next_step: "run `muster backup take-over` on the cluster that you keep, and stop the other",
    }
    /// An authorizer asks for the feed with a cursor of a higher generation.
    AUTHORIZER_AHEAD {
        severity: Failure, is_confidential: true, alert: critical("MusterAuthorizerAhead", "1m"),
        cause: "an authorizer has followed a restored cluster, and may ignore this one",
        next_step: "if that cluster is the current one, stop this one; to undo the recovery, run `muster backup fence \
            lift --replace GENERATION`",
    }
    /// The node does not receive its own announcements from NATS.
    FENCING_UNAVAILABLE {
        is_confidential: true, alert: warning("MusterFencingUnavailable", "1h"),
        cause: "NATS does not let this node use the subject `_INBOX_gate.history`, so a restore may not fence it",
        next_step: "allow the nodes' NATS user to publish and subscribe to that subject, and reload the NATS servers",
    }
    /// The data directory has the marker of `muster backup restore --rehearsal`.
    REHEARSAL {
        alert: warning("MusterRehearsal", "1h"),
        cause: "this cluster is a rehearsal, so it serves no terminals and sends no webhooks",
        next_step: "when you have finished, stop the nodes and delete their data directories",
    }
    /// The node was restored, and a voter does not answer, or was restored in another way.
    RESTORE_WAITS {
        severity: Outage, unready: Some(NotReadyCode::NoLeader), alert: critical("MusterRestoreWaits", "5m"),
        cause: "the node was restored from a backup, and is waiting for other members before an election",
        next_step: "restore and start those members; if one is permanently lost, stop this node, run `muster \
            backup restore` again with `--without`, and start it",
    }
    /// Raft knows no leader; from outside, no majority of the voters names the same one.
    NO_LEADER {
        severity: Outage, unready: Some(NotReadyCode::NoLeader),
        // If no node responds at all, this series does not exist.
        alert: critical("MusterNoLeader", "30s"), expression: Some("(sum(muster_raft_leads) or vector(0)) < 1"),
        cause: "the cluster has no leader, so it cannot commit writes",
        next_step: "check that a majority of the members are running and can reach each other",
    }
    /// No majority confirmed the leader for two election timeouts, or the leader does not answer a follower.
    NO_QUORUM {
        severity: Outage, unready: Some(NotReadyCode::NoQuorum), alert: warning("MusterNoQuorum", "1m"),
        cause: "the node cannot reach a quorum",
        next_step: "check the other members' health issues, and the network between them",
    }
    /// No member applied an entry for 10 s, though a leader writes one each second.
    LOG_STANDS_STILL {
        severity: Outage, unready: Some(NotReadyCode::NoQuorum), alert: critical("MusterLogStandsStill", "30s"),
        cause: "the leader and a quorum are responding, but nothing is being committed",
        next_step: "check the members' disks and clocks; if they are healthy, restart the leader",
    }
    /// The node is more than `api.ready_lag_entries` entries or 5 s behind the leader.
    LAGGING {
        severity: Failure, unready: Some(NotReadyCode::Lagging), alert: warning("MusterNodeLags", "5m"),
        cause: "the node is behind the leader",
        next_step: "wait for it to catch up; if it does not, check its disk and its connection to the leader",
    }
    /// The shortest of 60 to 300 round trips to a voter is too long for `[raft]`.
    TIMERS_DO_NOT_FIT {
        alert: warning("MusterTimersDoNotFit", "15m"),
        cause: "the Raft timeouts are too short for the round-trip time between the members",
        next_step: "set `raft.round_trip_ms` on every node, and restart them one at a time",
    }
}
