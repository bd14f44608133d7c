# Alerts of one muster cluster, generated from nodes/api/src/health_issues/list.rs. The nodes detect health issues;
# these rules set each alert's delay and severity.
groups:
  - name: muster
    rules:
      - alert: MusterNotServed
        # Once for each cause, if the cluster has terminals.
        expr: max by (code, next_step) (muster_trouble_advice{code=~"STARTING|DRAINING|STOPPED|DISK_HANGS|NO_ROOM|OLDER_DISK|HISTORY_DIFFERS|FENCED|PREDECESSOR_RUNNING|RESTORE_WAITS|NO_LEADER|NO_QUORUM|LOG_STANDS_STILL|LAGGING|NATS_CERTIFICATE_EXPIRED|NATS_UNTRUSTED|NATS_REFUSES|NATS_UNREACHABLE|NOT_JOINED|UPGRADE_INCOMPLETE|KEYRING_OBSOLETE"}) and on () max(muster_node_ready) == 0 and on () sum(muster_devices) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node serves terminals: {{ $labels.code }}"
          next_step: "{{ $labels.next_step }}"
          runbook: "docs/troubles.md#{{ $labels.code | toLower }}"
      - alert: MusterNodeNotReady
        expr: muster_node_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          next_step: "run `muster node health` to see the cause"
          runbook: docs/troubles.md#where-to-look
      - alert: MusterNodeAway
        expr: up{job="muster"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "NODE_AWAY at {{ $labels.instance }}: a node is not responding"
          next_step: "check its address, its machine and its log; if it is not running, start it with `muster node --config …`"
          runbook: docs/troubles.md#node_away
      - alert: MusterOutOfReach
        expr: absent(muster_raft_leads)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "TOO_FEW_ANSWER: too few nodes are responding to determine the cluster's health"
          next_step: "check that the nodes are running, and check the addresses, token and CA used to reach them"
          runbook: docs/troubles.md#too_few_answer
      - alert: MusterDiskHangs
        expr: muster_trouble{code="DISK_HANGS"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "DISK_HANGS at {{ $labels.instance }}: a write to the log's disk is hanging"
          next_step: "check this node's disk or volume (`dmesg`); the node continues when the write completes"
          runbook: docs/troubles.md#disk_hangs
      - alert: MusterNoRoom
        expr: muster_trouble{code="NO_ROOM"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "NO_ROOM at {{ $labels.instance }}: the disk is nearly full, so the node accepts no writes"
          next_step: "free up disk space, or configure `[retention]` to remove old segments; the node resumes automatically"
          runbook: docs/troubles.md#no_room
      - alert: MusterDiskFullSoon
        expr: muster_trouble{code="DISK_FULL_SOON"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "DISK_FULL_SOON at {{ $labels.instance }}: the disk will be full within two days, and the other nodes' disks probably will too"
          next_step: "enlarge the disk now, or configure a working archive and `make_room` in `[retention]`"
          runbook: docs/troubles.md#disk_full_soon
      - alert: MusterDiskFilling
        expr: muster_trouble{code="DISK_FILLING"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "DISK_FILLING at {{ $labels.instance }}: the disk will be full within two weeks"
          next_step: "enlarge the disk, or configure a working archive and `make_room` in `[retention]`"
          runbook: docs/troubles.md#disk_filling
      - alert: MusterArchiveFilling
        expr: muster_trouble{code="ARCHIVE_FILLING"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "ARCHIVE_FILLING at {{ $labels.instance }}: the archive disk will be full within two weeks"
          next_step: "enlarge that disk, or move the oldest segments to cold storage"
          runbook: docs/troubles.md#archive_filling
      - alert: MusterDiskNearlyFull
        expr: muster_trouble{code=~"DISK_LOW|NO_ROOM"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "DISK_LOW at {{ $labels.instance }}: the data disk is low on space"
          next_step: "enlarge the disk, or configure `[retention]` to remove old segments"
          runbook: docs/troubles.md#disk_low
      - alert: MusterFolderHangs
        expr: muster_trouble{code="FOLDER_HANGS"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "FOLDER_HANGS at {{ $labels.instance }}: the archive or snapshot directory is not responding"
          next_step: "check that directory's mount; the log keeps growing until it responds"
          runbook: docs/troubles.md#folder_hangs
      - alert: MusterOlderDisk
        expr: muster_trouble{code="OLDER_DISK"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "OLDER_DISK at {{ $labels.instance }}: the node restarted with an older copy of its disk, so it does not count toward a quorum"
          next_step: "start all other voters; the node then catches up automatically"
          runbook: docs/troubles.md#older_disk
      - alert: MusterWentOnWithoutVoter
        expr: muster_trouble{code="WENT_ON_WITHOUT_VOTER"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "WENT_ON_WITHOUT_VOTER at {{ $labels.instance }}: the cluster continued from an older disk, and an absent voter may have entries that the cluster lacks"
          next_step: "run `muster cluster restored`, then start that voter or remove it"
          runbook: docs/troubles.md#went_on_without_voter
      - alert: MusterHistoryDiffers
        expr: muster_trouble{code="HISTORY_DIFFERS"} == 1
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "HISTORY_DIFFERS at {{ $labels.instance }}: the other members continued without entries that this node has, so it is not participating"
          next_step: "keep its data directory, which shows what was lost, and replace the node"
          runbook: docs/troubles.md#history_differs
      - alert: MusterWritesLost
        expr: muster_trouble{code="WRITES_LOST"} == 1
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "WRITES_LOST at {{ $labels.instance }}: the disk of the only node has lost the end of the log, which may have included confirmed writes"
          next_step: "acknowledge the loss with `muster cluster restored`, repeat the most recent changes, and check the disk"
          runbook: docs/troubles.md#writes_lost
      - alert: MusterLogFilesMissing
        expr: muster_trouble{code="LOG_FILES_MISSING"} == 1
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "LOG_FILES_MISSING at {{ $labels.instance }}: segment files were deleted from the node's log"
          next_step: "stop whatever deletes them, and keep the other nodes running; copy the files back from a backup"
          runbook: docs/troubles.md#log_files_missing
      - alert: MusterLogDamaged
        expr: muster_trouble{code="LOG_DAMAGED"} == 1
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "LOG_DAMAGED at {{ $labels.instance }}: the node found damage in its log, and is repairing it from its peers"
          next_step: "check the disk; `log/damaged.json` names the file"
          runbook: docs/troubles.md#log_damaged
      - alert: MusterArchiveMissing
        expr: muster_trouble{code="ARCHIVE_MISSING"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "ARCHIVE_MISSING at {{ $labels.instance }}: the archive is not mounted or was replaced, so nothing is archived, and backups fail"
          next_step: "mount the archive's disk; if the directory is correct, or the archive is lost, run `muster backup adopt-archive`"
          runbook: docs/troubles.md#archive_missing
      - alert: MusterArchiveMixed
        expr: muster_trouble{code="ARCHIVE_MIXED"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "ARCHIVE_MIXED at {{ $labels.instance }}: the archive contains segments from two histories"
          next_step: "move the segments of the earlier history to another directory"
          runbook: docs/troubles.md#archive_mixed
      - alert: MusterArchiveFails
        expr: muster_trouble{code=~"ARCHIVE_FAILS|ARCHIVE_MIXED"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "ARCHIVE_FAILS at {{ $labels.instance }}: the log cannot be archived, so no segments are removed from the node"
          next_step: "check the free space, mount and permissions of `retention.archive_directory`"
          runbook: docs/troubles.md#archive_fails
      - alert: MusterBackupOld
        expr: muster_trouble{code="BACKUP_OLD"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "BACKUP_OLD at {{ $labels.instance }}: the node's last successful backup is too old"
          next_step: "check the output of the backup job: `journalctl -u muster-backup`"
          runbook: docs/troubles.md#backup_old
      - alert: MusterUploadsStopped
        expr: muster_trouble{code="UPLOADS_STOPPED"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "UPLOADS_STOPPED at {{ $labels.instance }}: the node's backups no longer reach the off-site storage"
          next_step: "check `journalctl -u muster-backup`, and `backup.env` in the cluster directory"
          runbook: docs/troubles.md#uploads_stopped
      - alert: MusterNoBackup
        expr: min(muster_backup_missing) == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "NO_BACKUP: no node has a backup outside its own disk"
          next_step: "schedule backups of at least one node to another disk, or upload them"
          runbook: docs/troubles.md#no_backup
      - alert: MusterClockOff
        expr: muster_trouble{code="CLOCK_OFF"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "CLOCK_OFF at {{ $labels.instance }}: the node's clock differs from those of the other members, so it cannot be the leader"
          next_step: "fix time synchronization on its machine"
          runbook: docs/troubles.md#clock_off
      - alert: MusterClocksJumped
        expr: muster_trouble{code="CLOCKS_JUMPED"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "CLOCKS_JUMPED at {{ $labels.instance }}: the members' clocks jumped forward, and log time will follow within an hour"
          next_step: "if the new time is wrong, fix time synchronization now, and with several nodes, restart none until then"
          runbook: docs/troubles.md#clocks_jumped
      - alert: MusterLicensesEndedEarly
        expr: muster_trouble{code="LICENSES_ENDED_EARLY"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "LICENSES_ENDED_EARLY at {{ $labels.instance }}: log time is ahead of the clocks, and has ended paid licenses"
          next_step: "if the clocks are behind, correct them; otherwise restore a backup from before the jump, or renew those licenses"
          runbook: docs/troubles.md#licenses_ended_early
      - alert: MusterLogTimeAhead
        expr: muster_trouble{code="LOG_TIME_AHEAD"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "LOG_TIME_AHEAD at {{ $labels.instance }}: log time is ahead of the clocks, and runs at three quarters of normal speed until they catch up"
          next_step: "if the clocks are behind, correct them; if they were ahead by hours, wait; after a longer jump, restore a backup from before it"
          runbook: docs/troubles.md#log_time_ahead
      - alert: MusterPeerLost
        expr: muster_trouble{code="PEER_LOST"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "PEER_LOST at {{ $labels.instance }}: the node cannot reach another member"
          next_step: "check that the member is running, and check the network and certificates between the two nodes"
          runbook: docs/troubles.md#peer_lost
      - alert: MusterFenced
        expr: muster_trouble{code="FENCED"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "FENCED at {{ $labels.instance }}: a restore has replaced this node's history, so the node has stopped serving"
          next_step: "use the restored cluster, and repeat there what `muster backup fence writes` lists; if the restore was a mistake, stop that cluster and run `muster backup fence lift`"
          runbook: docs/troubles.md#fenced
      - alert: MusterPredecessorRunning
        expr: muster_trouble{code="PREDECESSOR_RUNNING"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "PREDECESSOR_RUNNING at {{ $labels.instance }}: the restored cluster is waiting, because it found its predecessor running"
          next_step: "to keep the predecessor, stop the restored nodes; to fence it, run `muster backup take-over`"
          runbook: docs/troubles.md#predecessor_running
      - alert: MusterTwoClusters
        expr: muster_trouble{code="TWO_CLUSTERS"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "TWO_CLUSTERS at {{ $labels.instance }}: another cluster with the same ID is serving"
          next_step: "run `muster backup take-over` on the cluster that you keep, and stop the other"
          runbook: docs/troubles.md#two_clusters
      - alert: MusterAuthorizerAhead
        expr: muster_trouble{code="AUTHORIZER_AHEAD"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "AUTHORIZER_AHEAD at {{ $labels.instance }}: an authorizer has followed a restored cluster, and may ignore this one"
          next_step: "if that cluster is the current one, stop this one; to undo the recovery, run `muster backup fence lift --replace GENERATION`"
          runbook: docs/troubles.md#authorizer_ahead
      - alert: MusterFencingUnavailable
        expr: muster_trouble{code="FENCING_UNAVAILABLE"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "FENCING_UNAVAILABLE at {{ $labels.instance }}: NATS does not let this node use the subject `_INBOX_gate.history`, so a restore may not fence it"
          next_step: "allow the nodes' NATS user to publish and subscribe to that subject, and reload the NATS servers"
          runbook: docs/troubles.md#fencing_unavailable
      - alert: MusterRehearsal
        expr: muster_trouble{code="REHEARSAL"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "REHEARSAL at {{ $labels.instance }}: this cluster is a rehearsal, so it serves no terminals and sends no webhooks"
          next_step: "when you have finished, stop the nodes and delete their data directories"
          runbook: docs/troubles.md#rehearsal
      - alert: MusterRestoreWaits
        expr: muster_trouble{code="RESTORE_WAITS"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "RESTORE_WAITS at {{ $labels.instance }}: the node was restored from a backup, and is waiting for other members before an election"
          next_step: "restore and start those members; if one is permanently lost, stop this node, run `muster backup restore` again with `--without`, and start it"
          runbook: docs/troubles.md#restore_waits
      - alert: MusterNoLeader
        expr: (sum(muster_raft_leads) or vector(0)) < 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "NO_LEADER: the cluster has no leader, so it cannot commit writes"
          next_step: "check that a majority of the members are running and can reach each other"
          runbook: docs/troubles.md#no_leader
      - alert: MusterNoQuorum
        expr: muster_trouble{code="NO_QUORUM"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "NO_QUORUM at {{ $labels.instance }}: the node cannot reach a quorum"
          next_step: "check the other members' health issues, and the network between them"
          runbook: docs/troubles.md#no_quorum
      - alert: MusterLogStandsStill
        expr: muster_trouble{code="LOG_STANDS_STILL"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "LOG_STANDS_STILL at {{ $labels.instance }}: the leader and a quorum are responding, but nothing is being committed"
          next_step: "check the members' disks and clocks; if they are healthy, restart the leader"
          runbook: docs/troubles.md#log_stands_still
      - alert: MusterNodeLags
        expr: muster_trouble{code="LAGGING"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "LAGGING at {{ $labels.instance }}: the node is behind the leader"
          next_step: "wait for it to catch up; if it does not, check its disk and its connection to the leader"
          runbook: docs/troubles.md#lagging
      - alert: MusterTimersDoNotFit
        expr: muster_trouble{code="TIMERS_DO_NOT_FIT"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "TIMERS_DO_NOT_FIT at {{ $labels.instance }}: the Raft timeouts are too short for the round-trip time between the members"
          next_step: "set `raft.round_trip_ms` on every node, and restart them one at a time"
          runbook: docs/troubles.md#timers_do_not_fit
      - alert: MusterNatsCertificateExpired
        expr: muster_trouble{code="NATS_CERTIFICATE_EXPIRED"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "NATS_CERTIFICATE_EXPIRED at {{ $labels.instance }}: the nats-server certificate has expired, so no terminal can connect"
          next_step: "install a new certificate for nats-server, and reload it"
          runbook: docs/troubles.md#nats_certificate_expired
      - alert: MusterNatsUntrusted
        expr: muster_trouble{code="NATS_UNTRUSTED"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "NATS_UNTRUSTED at {{ $labels.instance }}: nats-server is running, but the node does not trust its certificate"
          next_step: "check that the CA in `nats.ca_file` signed the certificate, and that it is valid for the host in `nats.urls`"
          runbook: docs/troubles.md#nats_untrusted
      - alert: MusterNatsRefusesLogin
        expr: muster_trouble{code="NATS_REFUSES"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "NATS_REFUSES at {{ $labels.instance }}: nats-server is running, but the node cannot use it"
          next_step: "fix the reported cause: this node's credentials in `nats`, its user's permissions, or the server's version"
          runbook: docs/troubles.md#nats_refuses
      - alert: MusterNatsUnreachable
        expr: muster_trouble{code="NATS_UNREACHABLE"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "NATS_UNREACHABLE at {{ $labels.instance }}: NATS cannot be reached"
          next_step: "check that a NATS server in `nats.urls` is running"
          runbook: docs/troubles.md#nats_unreachable
      - alert: MusterNatsDropsAnswers
        expr: muster_trouble{code="NATS_DROPS_ANSWERS"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "NATS_DROPS_ANSWERS at {{ $labels.instance }}: nats-server does not allow the node to publish replies, so terminals get no verdicts"
          next_step: "give the nodes' user the publish permission that `muster source` generates, and reload the server"
          runbook: docs/troubles.md#nats_drops_answers
      - alert: MusterNatsFull
        expr: muster_trouble{code="NATS_FULL"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "NATS_FULL at {{ $labels.instance }}: a NATS server has reached `max_connections`, so no more terminals can connect"
          next_step: "raise that server's `max_connections` and open file limit, and reload it; or add a server"
          runbook: docs/troubles.md#nats_full
      - alert: MusterNatsLoginFlood
        expr: muster_trouble{code="NATS_LOGIN_FLOOD"} == 1
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "NATS_LOGIN_FLOOD at {{ $labels.instance }}: a NATS server is at or near its login rate limit, because of a flood of connections or a fleet that reconnects"
          next_step: "unless terminals are returning after an outage, list the busy addresses on that host with `nft list set inet muster busy_v4`; if that fails, load the login rules (docs/operate/nats.md)"
          runbook: docs/troubles.md#nats_login_flood
      - alert: MusterNatsServerFails
        expr: muster_trouble{code="NATS_SERVER_FAILS"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "NATS_SERVER_FAILS at {{ $labels.instance }}: a NATS server is not accepting new connections"
          next_step: "check that the server is running, and check its certificate and its connection and open file limits"
          runbook: docs/troubles.md#nats_server_fails
      - alert: MusterNatsServerIsolated
        expr: muster_trouble{code="NATS_SERVER_ISOLATED"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "NATS_SERVER_ISOLATED at {{ $labels.instance }}: a NATS server accepts connections but reaches no node, so it serves no terminals"
          next_step: "check that server's routes and gateways: their ports, their certificates and its log; stop it until they work"
          runbook: docs/troubles.md#nats_server_isolated
      - alert: MusterBanUnconfirmed
        expr: muster_trouble{code="BAN_UNCONFIRMED"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "BAN_UNCONFIRMED at {{ $labels.instance }}: a NATS server may still have connections of a banned NATS user"
          next_step: "check that the node can log in to that server, and that it has the configuration that `muster source` generates; restarting it closes the connections"
          runbook: docs/troubles.md#ban_unconfirmed
      - alert: MusterGateFails
        expr: muster_trouble{code="GATE_FAILS"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "GATE_FAILS at {{ $labels.instance }}: NATS auth callout is failing, so the node cannot authenticate terminals"
          next_step: "configure nats-server with the output of `muster source set --auth-callout` for this keyring, and restart it"
          runbook: docs/troubles.md#gate_fails
      - alert: MusterNatsClockOff
        expr: muster_trouble{code="NATS_CLOCK_OFF"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "NATS_CLOCK_OFF at {{ $labels.instance }}: the clock of a NATS server differs from the node's"
          next_step: "fix time synchronization on both hosts"
          runbook: docs/troubles.md#nats_clock_off
      - alert: MusterHardwareKeysRefused
        expr: muster_trouble{code="HARDWARE_KEYS_REFUSED"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "HARDWARE_KEYS_REFUSED at {{ $labels.instance }}: many devices get no session because they cannot sign with their hardware keys"
          next_step: "run `muster device list --hardware-key refused`; if they share a firmware version, pause its rollout"
          runbook: docs/troubles.md#hardware_keys_refused
      - alert: MusterRestoredWithStolenKeys
        expr: muster_trouble{code="RESTORED_WITH_STOLEN_KEYS"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "RESTORED_WITH_STOLEN_KEYS at {{ $labels.instance }}: the cluster was restored with the stolen keyring, so terminals that have the newer keys refuse it"
          next_step: "restore the earlier generation with the keyring that replaced it; waiting does not help"
          runbook: docs/troubles.md#restored_with_stolen_keys
      - alert: MusterTerminalsPinNewerKeys
        expr: muster_trouble{code="TERMINALS_PIN_NEWER_KEYS"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "TERMINALS_PIN_NEWER_KEYS at {{ $labels.instance }}: terminals pin a newer key set than this node has, so its keyring is outdated and may be stolen"
          next_step: "install the current keyring"
          runbook: docs/troubles.md#terminals_pin_newer_keys
      - alert: MusterKeyringRefused
        expr: muster_trouble{code="KEYRING_REFUSED"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "KEYRING_REFUSED at {{ $labels.instance }}: the node cannot use its changed keyring, and keeps the previous one"
          next_step: "install the newest keyring before the node restarts"
          runbook: docs/troubles.md#keyring_refused
      - alert: MusterKeyringObsolete
        expr: muster_trouble{code="KEYRING_OBSOLETE"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "KEYRING_OBSOLETE at {{ $labels.instance }}: the cluster has retired this node's active keys, so the node has stopped serving"
          next_step: "install the newest keyring on this node"
          runbook: docs/troubles.md#keyring_obsolete
      - alert: MusterKeyringBehind
        expr: muster_trouble{code="KEYRING_BEHIND"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "KEYRING_BEHIND at {{ $labels.instance }}: the node's keyring is older than that of the cluster"
          next_step: "install the newest keyring on this node"
          runbook: docs/troubles.md#keyring_behind
      - alert: MusterStolenKeysAccepted
        expr: muster_trouble{code="STOLEN_KEYS_ACCEPTED"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "STOLEN_KEYS_ACCEPTED at {{ $labels.instance }}: keys that were declared stolen are still accepted"
          next_step: "run `muster keys status`, and finish the steps in docs/operate/theft.md"
          runbook: docs/troubles.md#stolen_keys_accepted
      - alert: MusterSecretsWithoutKey
        expr: muster_trouble{code="KEYS_LACKING"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "KEYS_LACKING at {{ $labels.instance }}: a key is missing from the keyring, so the node rejects terminals"
          next_step: "install the keyring that contains the key"
          runbook: docs/troubles.md#keys_lacking
      - alert: MusterFleetReturning
        expr: max(muster_trouble{code="FLEET_RETURNING"}) == 1
        for: 90m
        labels: { severity: warning }
        annotations:
          summary: "FLEET_RETURNING: the cluster was restored from a backup, and some terminals have not reconnected"
          next_step: "wait for the terminals in `muster device list --silent`, up to 90 minutes for agents before 0.2.0; customers in `muster device list --activation-lost` must enter their codes"
          runbook: docs/troubles.md#fleet_returning
      - alert: MusterTerminalsBanned
        expr: max(muster_trouble{code="TERMINALS_BANNED"}) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "TERMINALS_BANNED: most terminals are silent, because their source is banned"
          next_step: "if the ban is a mistake, undo it: `muster bulk-change list` and `muster source bans` show who issued it"
          runbook: docs/troubles.md#terminals_banned
      - alert: MusterTerminalsRefused
        expr: muster_trouble{code="TERMINALS_REFUSED"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "TERMINALS_REFUSED at {{ $labels.instance }}: terminals are reaching the cluster, but all of them are rejected"
          next_step: "check `muster source bans`, and run `muster-agent doctor` on a terminal"
          runbook: docs/troubles.md#terminals_refused
      - alert: MusterTerminalsSilent
        expr: max(muster_trouble{code="TERMINALS_SILENT"}) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "TERMINALS_SILENT: all terminals are silent"
          next_step: "check the NATS address, certificate and credentials with `muster-agent doctor` on a terminal"
          runbook: docs/troubles.md#terminals_silent
      - alert: MusterHeartbeatsFell
        expr: max(muster_trouble{code=~"HEARTBEATS_FELL|TERMINALS_SILENT|TERMINALS_REFUSED"}) == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "HEARTBEATS_FELL: the number of terminals sending heartbeats has dropped by more than half"
          next_step: "check NATS and the network in the regions that `muster status --watch` shows as silent"
          runbook: docs/troubles.md#heartbeats_fell
      - alert: MusterDevicesBanned
        expr: max(muster_trouble{code="DEVICES_BANNED"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "DEVICES_BANNED: more devices than usual are silent, because their source is banned"
          next_step: "if the ban is a mistake, undo it: `muster bulk-change list` and `muster source bans` show who issued it"
          runbook: docs/troubles.md#devices_banned
      - alert: MusterDevicesSilent
        expr: max(muster_trouble{code=~"DEVICES_SILENT|TERMINALS_SILENT|TERMINALS_REFUSED"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "DEVICES_SILENT: more devices than usual are silent"
          next_step: "check NATS and the network in their regions; `muster device list --silent` lists the devices"
          runbook: docs/troubles.md#devices_silent
      - alert: MusterVerdictsSlow
        expr: muster_trouble{code="VERDICTS_SLOW"} == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "VERDICTS_SLOW at {{ $labels.instance }}: more than 1% of verdicts take longer than a second"
          next_step: "check `muster_disk_fsync_seconds` and the load on the nodes"
          runbook: docs/troubles.md#verdicts_slow
      - alert: MusterStateDiffers
        expr: muster_trouble{code="STATE_DIFFERS"} == 1
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "STATE_DIFFERS at {{ $labels.instance }}: the members' states or logs differ, so automation stopped"
          next_step: "run `muster log verify` on the data directories of all nodes"
          runbook: docs/troubles.md#state_differs
      - alert: MusterBreakerOpen
        expr: max(muster_trouble{code="BREAKER_OPEN"}) == 1
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "BREAKER_OPEN: the circuit breaker stopped automation"
          next_step: "review `muster case list` and `muster approval list`, then decide the stopped rule with `muster case decide --rule NAME`, or resume all automation with `muster operation reset-breaker --reason …`"
          runbook: docs/troubles.md#breaker_open
      - alert: MusterHarmfulRule
        expr: max(muster_trouble{code="HARMFUL_RULE"}) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "HARMFUL_RULE: an active rule harms legitimate customers"
          next_step: "adopt the replacement rule that `muster status` recommends"
          runbook: docs/troubles.md#harmful_rule
      - alert: MusterRolloutStalled
        expr: max(muster_trouble{code="ROLLOUT_STALLED"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "ROLLOUT_STALLED: a rollout is stalled"
          next_step: "run `muster rollout status` to see what it is waiting for"
          runbook: docs/troubles.md#rollout_stalled
      - alert: MusterWebhookWaits
        expr: muster_trouble{code="WEBHOOK_WAITS"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "WEBHOOK_WAITS at {{ $labels.instance }}: a webhook receiver is slow or down"
          next_step: "run `muster webhook test` on the leader to see how the receiver responds"
          runbook: docs/troubles.md#webhook_waits
      - alert: MusterWebhooksDiffer
        expr: max(muster_webhook_receivers_digest) != min(muster_webhook_receivers_digest)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "WEBHOOKS_DIFFER: the nodes have different webhook receivers, so a leader change would redirect events"
          next_step: "configure the same `[[webhooks]]` on every node"
          runbook: docs/troubles.md#webhooks_differ
      - alert: MusterCertificateEndsSoon
        expr: muster_trouble{code="CERTIFICATE_ENDS_SOON"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "CERTIFICATE_ENDS_SOON at {{ $labels.instance }}: a node, nats-server or CA certificate expires within a week"
          next_step: "renew it now with `muster cluster certify`, or with its original issuer"
          runbook: docs/troubles.md#certificate_ends_soon
      - alert: MusterCertificateEnds
        expr: muster_trouble{code="CERTIFICATE_ENDS"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "CERTIFICATE_ENDS at {{ $labels.instance }}: a node, nats-server or CA certificate expires within a month"
          next_step: "renew it with `muster cluster certify`, or with its original issuer"
          runbook: docs/troubles.md#certificate_ends
      - alert: MusterOperatorCertificateEndsSoon
        expr: muster_trouble{code="OPERATOR_CERTIFICATE_ENDS_SOON"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "OPERATOR_CERTIFICATE_ENDS_SOON at {{ $labels.instance }}: the certificate of an operator or API client expires within a week"
          next_step: "if access is still needed, issue a new certificate now with `muster token certificate`"
          runbook: docs/troubles.md#operator_certificate_ends_soon
      - alert: MusterOperatorCertificateEnds
        expr: muster_trouble{code="OPERATOR_CERTIFICATE_ENDS"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "OPERATOR_CERTIFICATE_ENDS at {{ $labels.instance }}: the certificate of an operator or API client expires within a month"
          next_step: "if access is still needed, issue a new certificate with `muster token certificate`"
          runbook: docs/troubles.md#operator_certificate_ends
      - alert: MusterHorizonDamaged
        expr: muster_trouble{code="HORIZON_DAMAGED"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "HORIZON_DAMAGED at {{ $labels.instance }}: the snapshot from which history continues is damaged, and cannot be repaired from a peer"
          next_step: "start the other nodes, or copy the file in `data/horizon` from a backup"
          runbook: docs/troubles.md#horizon_damaged
      - alert: MusterHistoryIncomplete
        expr: muster_trouble{code="HISTORY_INCOMPLETE"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "HISTORY_INCOMPLETE at {{ $labels.instance }}: the node lacks old entries, because its peers have moved them to cold storage or lack them too"
          next_step: "keep the cold copies; return them only to the archive that they came from, never to that of a restored node"
          runbook: docs/troubles.md#history_incomplete
      - alert: MusterExpiryBlocked
        expr: muster_trouble{code="EXPIRY_BLOCKED"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "EXPIRY_BLOCKED at {{ $labels.instance }}: history is being kept beyond its maximum age"
          next_step: "fix the reported cause; after a restore, check the legal holds and run `muster retention hold --release restore`"
          runbook: docs/troubles.md#expiry_blocked
      - alert: MusterExpiryScheduled
        expr: max(muster_trouble{code="EXPIRY_SCHEDULED"}) == 1
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "EXPIRY_SCHEDULED: an administrator has scheduled the deletion of old history"
          next_step: "see `muster retention status`; if this is a mistake, run `muster retention set --cancel`"
          runbook: docs/troubles.md#expiry_scheduled
      - alert: MusterTokenExpires
        expr: max(muster_trouble{code="TOKEN_EXPIRES"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "TOKEN_EXPIRES: the API token of a service expires soon, or has just expired"
          next_step: "renew it with `muster token create` and the same --out directory, or run `muster token revoke` if it is no longer needed"
          runbook: docs/troubles.md#token_expires
      - alert: MusterNetworkDatabaseUnusable
        expr: muster_trouble{code="NETWORK_DATABASE_UNUSABLE"} == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "NETWORK_DATABASE_UNUSABLE at {{ $labels.instance }}: the node cannot read an MMDB file, so rules see outdated network facts or none"
          next_step: "replace the file, which the node reloads by itself, or remove it from `networks.databases`"
          runbook: docs/troubles.md#network_database_unusable
      - alert: MusterUsageReportsRefused
        expr: muster_trouble{code="USAGE_REPORTS_REFUSED"} == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "USAGE_REPORTS_REFUSED at {{ $labels.instance }}: the node refuses usage reports, so attacks on the service may go undetected"
          next_step: "the authorizer's log has the reason"
          runbook: docs/troubles.md#usage_reports_refused
      - alert: MusterClientAddressesHidden
        expr: muster_trouble{code="CLIENT_ADDRESSES_HIDDEN"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "CLIENT_ADDRESSES_HIDDEN at {{ $labels.instance }}: an authorizer probably sees a CDN's addresses instead of the viewers', so shared tokens and clones can go undetected"
          next_step: "add the CDN's ranges to the authorizer's `trusted_proxies`, or to `set_real_ip_from` if you use nginx"
          runbook: docs/troubles.md#client_addresses_hidden
      - alert: MusterAuthorizerSilent
        expr: max(muster_trouble{code="AUTHORIZER_SILENT"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "AUTHORIZER_SILENT: an authorizer has stopped reporting, so it may miss revocations and reports no attacks"
          next_step: "check that it runs, and that its `/health/ready` shows no `problem`"
          runbook: docs/troubles.md#authorizer_silent
