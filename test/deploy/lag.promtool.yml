# Unit tests of the alerts on lagging nodes and on elections, run by promtool.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a lagging node is named with its cause, also if it lags on and off
    interval: 1m
    input_series:
      - {series: 'fastpaca_node_lagging{job="fastpaca",instance="a:4000",cause="disk"}', values: '1x20'}
      - {series: 'fastpaca_node_lagging{job="fastpaca",instance="a:4000",cause="link"}', values: '0x20'}
      - {series: 'fastpaca_node_lagging{job="fastpaca",instance="b:4000",cause="cpu"}', values: '1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1'}
    alert_rule_test:
      - eval_time: 14m
        alertname: FastpacaNodeLags
        exp_alerts:
          - exp_labels: {job: fastpaca, instance: 'a:4000', cause: disk, severity: warning}
            exp_annotations: {summary: 'a:4000 lags because of its disk', description: &lags 'Other nodes lead its groups where that helps. If one of them fails, writes wait for this node.'}
          - exp_labels: {job: fastpaca, instance: 'b:4000', cause: cpu, severity: warning}
            exp_annotations: {summary: 'b:4000 lags because of its cpu', description: *lags}

  - name: a short lag fires nothing
    interval: 1m
    input_series:
      - {series: 'fastpaca_node_lagging{job="fastpaca",instance="a:4000",cause="disk"}', values: '0x5 1x2 0x30'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}

  - name: a distant node is reported for six hours and not after its restart, but a slow disk is reported on
    interval: 1m
    input_series:
      - {series: 'fastpaca_node_lagging{job="fastpaca",instance="a:4000",cause="link"}', values: '1x480 stale _x5 0 1x600'}
      - {series: 'fastpaca_node_lagging{job="fastpaca",instance="b:4000",cause="disk"}', values: '1x1080'}
    promql_expr_test:
      - expr: count by (cause) (ALERTS{alertstate="firing"})
        eval_time: 5h
        exp_samples: [{labels: '{cause="link"}', value: 1}, {labels: '{cause="disk"}', value: 1}]
      - expr: count by (cause) (count_over_time(ALERTS{alertstate="firing"}[11h]))
        eval_time: 18h
        exp_samples: [{labels: '{cause="disk"}', value: 1}]

  - name: an earlier short lag does not hide a slow link
    interval: 1m
    input_series:
      - {series: 'fastpaca_node_lagging{job="fastpaca",instance="a:4000",cause="link"}', values: '0x60 1 0x330 1x60'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 430m, exp_samples: [{value: 1}]}

  - name: planned moves are no unrest, and a node that does not count them is still reported
    interval: 1m
    input_series:
      - {series: 'fastpaca_raft_elections_total{job="fastpaca",instance="moves"}', values: '0+60x30'}
      - {series: 'fastpaca_raft_leader_transfers_total{job="fastpaca",instance="moves"}', values: '0+60x30'}
      - {series: 'fastpaca_raft_elections_total{job="fastpaca",instance="both"}', values: '0+60x30'}
      - {series: 'fastpaca_raft_leader_transfers_total{job="fastpaca",instance="both"}', values: '0+30x30'}
      - {series: 'fastpaca_raft_elections_total{job="fastpaca",instance="older"}', values: '0+60x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FastpacaUnrest",alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{instance="both"}', value: 1}, {labels: '{instance="older"}', value: 1}]
