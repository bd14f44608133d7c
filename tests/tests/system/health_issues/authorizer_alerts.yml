# Tests for `promtool test rules`. A test without `exp_samples` expects no alert.
rule_files: [../../../../ops/deploy/prometheus/authorizer.rules.yml]
evaluation_interval: 1m
tests:
  - name: an authorizer that does not answer
    interval: 1m
    input_series:
      - { series: 'up{job="muster-authorizer", instance="a"}', values: 1x4 0x5 1x5 }
    promql_expr_test:
      - { eval_time: 4m, expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})' }
      - { eval_time: 8m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerDown"}', value: 1 }] }
      - { eval_time: 12m, expr: *firing }
  - name: a start is no alarm, but staying unready is
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_ready{job="muster-authorizer", instance="a"}', values: 0 1x3 0x5 1x5 }
    promql_expr_test:
      - { eval_time: 0m, expr: *firing }
      - { eval_time: 8m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerNotReady"}', value: 1 }] }
      - { eval_time: 12m, expr: *firing }
  - name: a lost connection raises one alert, although reports fail too
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_connected{job="muster-authorizer", instance="a"}', values: 1x4 0x40 1x40 }
      - { series: 'muster_authorizer_reports_total{job="muster-authorizer", instance="a", result="sent"}', values: 0x45 2+2x40 }
      - { series: 'muster_authorizer_reports_total{job="muster-authorizer", instance="a", result="failed"}', values: 0x4 2+2x40 82x40 }
    promql_expr_test:
      - { eval_time: 7m, expr: *firing }
      - { eval_time: 40m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerDisconnected"}', value: 1 }] }
      - { eval_time: 50m, expr: *firing }
      - { eval_time: 62m, expr: *firing }
  - name: the state approaches its maximum age
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_state_age_seconds{job="muster-authorizer", instance="a"}', values: 0+60x50 0x5 }
      - { series: 'muster_authorizer_max_state_age_seconds{job="muster-authorizer", instance="a"}', values: 3600x60 }
    promql_expr_test:
      - { eval_time: 44m, expr: *firing }
      - { eval_time: 47m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerStateExpiresSoon"}', value: 1 }] }
      - { eval_time: 53m, expr: *firing }
  - name: reports fail while it is connected
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_connected{job="muster-authorizer", instance="a"}', values: 1x90 }
      - { series: 'muster_authorizer_reports_total{job="muster-authorizer", instance="a", result="sent"}', values: 0+2x20 40x39 42+2x30 }
      - { series: 'muster_authorizer_reports_total{job="muster-authorizer", instance="a", result="failed"}', values: 0 1x19 3+2x39 81x30 }
    promql_expr_test:
      - { eval_time: 20m, expr: *firing }
      - { eval_time: 55m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerReportsFail"}', value: 1 }] }
      - { eval_time: 75m, expr: *firing }
  - name: a failed write of the cache
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_cache_write_failures_total{job="muster-authorizer", instance="a"}', values: 0x5 1x30 }
    promql_expr_test:
      - { eval_time: 5m, expr: *firing }
      - { eval_time: 7m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerCacheWritesFail"}', value: 1 }] }
      - { eval_time: 25m, expr: *firing }
  - name: a failed reload
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_reload_failed{job="muster-authorizer", instance="a"}', values: 0x5 1x5 0x5 }
    promql_expr_test:
      - { eval_time: 7m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerReloadFailed"}', value: 1 }] }
      - { eval_time: 14m, expr: *firing }
  - name: a peer that restarts is no alarm, but one that stays away is
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_peer_failures_total{job="muster-authorizer", instance="a"}', values: 0x2 5x7 65+60x10 }
    promql_expr_test:
      - { eval_time: 4m, expr: *firing }
      - { eval_time: 6m, expr: *firing }
      - { eval_time: 16m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerPeerUnreachable"}', value: 1 }] }
  - name: many refused checks
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_checks_total{job="muster-authorizer", instance="a", result="allowed"}', values: 0+6000x60 }
      - { series: 'muster_authorizer_checks_total{job="muster-authorizer", instance="a", result="rate_limited"}', values: 0+600x20 18000+6000x19 132000x20 }
      - { series: 'muster_authorizer_sessions_total{job="muster-authorizer", instance="a", result="busy"}', values: 0x60 }
    promql_expr_test:
      - { eval_time: 20m, expr: *firing }
      - { eval_time: 38m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerManyRefusals"}', value: 1 }] }
      - { eval_time: 50m, expr: *firing }
  - name: many refused sessions
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_checks_total{job="muster-authorizer", instance="a", result="allowed"}', values: 0+600x20 }
      - { series: 'muster_authorizer_checks_total{job="muster-authorizer", instance="a", result="rate_limited"}', values: 0x20 }
      - { series: 'muster_authorizer_sessions_total{job="muster-authorizer", instance="a", result="busy"}', values: 0+600x20 }
    promql_expr_test:
      - { eval_time: 18m, expr: *firing, exp_samples: [{ labels: '{alertname="MusterAuthorizerManyRefusals"}', value: 1 }] }
  - name: a few refusals on an idle site are no alarm
    interval: 1m
    input_series:
      - { series: 'muster_authorizer_checks_total{job="muster-authorizer", instance="a", result="allowed"}', values: 0x20 }
      - { series: 'muster_authorizer_checks_total{job="muster-authorizer", instance="a", result="no_token"}', values: 0+10x20 }
      - { series: 'muster_authorizer_sessions_total{job="muster-authorizer", instance="a", result="busy"}', values: 0x20 }
    promql_expr_test:
      - { eval_time: 18m, expr: *firing }
