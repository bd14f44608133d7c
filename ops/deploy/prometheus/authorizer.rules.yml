# Alerts for `muster authorizer`. docs/reference/authorizer.md describes the metrics.
groups:
  - name: muster-authorizer
    rules:
      - alert: MusterAuthorizerDown
        expr: up{job="muster-authorizer"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The authorizer {{ $labels.instance }} does not answer"
          next_step: "Check its process and its log. A proxy without an authorizer refuses every request."
          runbook: docs/reference/authorizer.md#health-and-metrics
      - alert: MusterAuthorizerNotReady
        expr: muster_authorizer_ready == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The authorizer {{ $labels.instance }} has no usable state and refuses every request"
          next_step: "Restore its connection to the cluster. The field `problem` of /health/ready has the cause."
          runbook: docs/reference/authorizer.md#health-and-metrics
      - alert: MusterAuthorizerDisconnected
        expr: muster_authorizer_connected == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The authorizer {{ $labels.instance }} cannot reach the cluster and does not see revocations"
          next_step: "Run `muster authorizer --check` with its settings, and `muster status`."
          runbook: docs/reference/authorizer.md#health-and-metrics
      - alert: MusterAuthorizerStateExpiresSoon
        expr: muster_authorizer_state_age_seconds / muster_authorizer_max_state_age_seconds > 0.75
        labels: { severity: critical }
        annotations:
          summary: "The state of the authorizer {{ $labels.instance }} is older than 75% of max_state_age"
          next_step: "Restore its connection to the cluster, or raise max_state_age and reload it. At 100% it refuses every request."
          runbook: docs/reference/authorizer.md#settings
      - alert: MusterAuthorizerReportsFail
        # MusterAuthorizerDisconnected covers the time without a connection.
        expr: >-
          increase(muster_authorizer_reports_total{result="failed"}[10m])
          > ignoring (result) increase(muster_authorizer_reports_total{result="sent"}[10m])
          and ignoring (result) muster_authorizer_connected == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Most usage reports of the authorizer {{ $labels.instance }} fail, so the cluster misses abuse"
          next_step: "The authorizer's log has the cause."
          runbook: docs/reference/authorizer.md#health-and-metrics
      - alert: MusterAuthorizerCacheWritesFail
        expr: increase(muster_authorizer_cache_write_failures_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The authorizer {{ $labels.instance }} cannot write its cache, which it needs to restart while the cluster is down"
          next_step: "Check the free space and the permissions of state_dir."
          runbook: docs/reference/authorizer.md#settings
      - alert: MusterAuthorizerReloadFailed
        expr: muster_authorizer_reload_failed == 1
        labels: { severity: warning }
        annotations:
          summary: "The authorizer {{ $labels.instance }} does not run with the settings in its file"
          next_step: "Its log names the invalid setting, or the one that needs a restart."
          runbook: docs/reference/authorizer.md#settings
      - alert: MusterAuthorizerPeerUnreachable
        expr: increase(muster_authorizer_peer_failures_total[2m]) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "The relay of {{ $labels.instance }} cannot reach a peer, and closes streams whose sessions are renewed there"
          next_step: "Its log names the peer. Check that authorizer, the firewall and relay.peers."
          runbook: docs/service/streams.md#several-authorizers
      - alert: MusterAuthorizerManyRefusals
        # More than one refusal a second, and more than a fifth of all checks and session requests.
        expr: >-
          (
            sum by (job, instance) (rate(muster_authorizer_checks_total{result!="allowed"}[5m]))
            + sum by (job, instance) (rate(muster_authorizer_sessions_total{result!~"opened|renewed"}[5m]))
          ) > 1 > 0.2 * (
            sum by (job, instance) (rate(muster_authorizer_checks_total[5m]))
            + sum by (job, instance) (rate(muster_authorizer_sessions_total[5m]))
          )
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The authorizer {{ $labels.instance }} refuses more than 20% of the requests"
          next_step: "The label `result` of the checks and sessions has the reasons. Look for an attack, a limit that is too low, or a faulty player."
          runbook: docs/reference/authorizer.md#refusals
