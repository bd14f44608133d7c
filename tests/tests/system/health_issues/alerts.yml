# The alerts that read more than one trouble's own metric. `promtool test rules` reads it.
rule_files: [../../../../ops/deploy/prometheus/muster.rules.yml]
evaluation_interval: 1m
tests:
  - name: a cluster of which no node answers is out of reach, and has no leader
    interval: 15s
    input_series:
      - { series: 'up{job="muster", instance="n1"}', values: 1x8 0x40 }
      - { series: 'muster_raft_leads{instance="n1"}', values: 1x8 stale }
    promql_expr_test:
      - { eval_time: 2m, expr: ALERTS }
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="MusterNoLeader"}', value: 1 }
          - { labels: '{alertname="MusterNodeAway"}', value: 1 }
          - { labels: '{alertname="MusterOutOfReach"}', value: 1 }
  - name: an election is no alarm
    interval: 15s
    input_series:
      - { series: 'muster_raft_leads{instance="n1"}', values: 1x7 0x40 }
      - { series: 'muster_raft_leads{instance="n2"}', values: 0x8 1x40 }
    alert_rule_test:
      - { eval_time: 2m, alertname: MusterNoLeader }
      - { eval_time: 6m, alertname: MusterNoLeader }
  - name: NATS that is away from all nodes rings with its cause for as long as it lasts
    interval: 1m
    input_series:
      - { series: 'muster_devices{legitimacy="legitimate"}', values: 0x10 900x100 }
      - { series: 'muster_node_ready{instance="n1"}', values: 0x100 1x10 }
      - { series: 'muster_node_ready{instance="n2"}', values: 0x19 1x9 0x80 }
      - { series: 'muster_trouble_advice{instance="n2", code="NATS_UNREACHABLE", next_step="start it"}', values: 1x110 }
      - { series: 'muster_trouble_advice{instance="n2", code="DISK_LOW", next_step="enlarge it"}', values: 1x110 }
      - { series: 'muster_trouble{code="TERMINALS_SILENT"}', values: 0x30 1x70 0x10 }
    alert_rule_test:
      # There are no terminals yet; then one node serves them.
      - { eval_time: 9m, alertname: MusterNotServed }
      - { eval_time: 25m, alertname: MusterNotServed }
      - eval_time: 100m
        alertname: MusterNotServed
        exp_alerts:
          - exp_labels: { severity: critical, code: NATS_UNREACHABLE, next_step: start it }
            exp_annotations:
              summary: "No node serves terminals: NATS_UNREACHABLE"
              next_step: start it
              runbook: docs/troubles.md#nats_unreachable
      - { eval_time: 105m, alertname: MusterNotServed }
      - { eval_time: 105m, alertname: MusterHeartbeatsFell }
    promql_expr_test:
      - eval_time: 100m
        expr: count(ALERTS{alertname="MusterHeartbeatsFell", alertstate="firing", severity="critical"})
        exp_samples: [{ labels: "{}", value: 1 }]
  - name: receivers may differ during a rolling restart, and not for long
    interval: 1m
    input_series:
      - { series: 'muster_webhook_receivers_digest{instance="n1"}', values: 7x40 }
      - { series: 'muster_webhook_receivers_digest{instance="n2"}', values: 9x40 }
    alert_rule_test:
      - { eval_time: 10m, alertname: MusterWebhooksDiffer }
    promql_expr_test:
      - eval_time: 35m
        expr: count(ALERTS{alertname="MusterWebhooksDiffer", alertstate="firing"})
        exp_samples: [{ labels: "{}", value: 1 }]
