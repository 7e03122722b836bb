# Unit tests of the PrometheusRule of the release demo with three replicas, which helm.long.ts renders.
rule_files: [rules.json]
evaluation_interval: 1m

tests:
  - name: a healthy release is silent about another one
    interval: 1m
    input_series:
      - {series: 'up{job="fastpaca",namespace="chat",service="demo-fastpaca-peers",instance="p0"}', values: '1x10'}
      - {series: 'up{job="fastpaca",namespace="chat",service="demo-fastpaca-peers",instance="p1"}', values: '1x10'}
      - {series: 'up{job="fastpaca",namespace="chat",service="demo-fastpaca-peers",instance="p2"}', values: '1x10'}
      - {series: 'up{job="fastpaca",namespace="chat",service="other-fastpaca-peers"}', values: '0x10'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",namespace="chat",service="other-fastpaca-peers"}', values: '0x10'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: a replica never started, so the cluster does not know it
    interval: 1m
    input_series:
      - {series: 'up{job="fastpaca",namespace="chat",service="demo-fastpaca-peers"}', values: '1x10'}
      - {series: 'fastpaca_cluster_members{job="fastpaca",namespace="chat",service="demo-fastpaca-peers"}', values: '1x10'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FastpacaMembersMissing",namespace="chat",service="demo-fastpaca-peers"}', value: 1}

  - name: no replica ever started
    interval: 1m
    input_series:
      - {series: 'up{job="fastpaca",namespace="chat",service="other-fastpaca-peers"}', values: '1x10'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FastpacaMembersMissing",namespace="chat",service="demo-fastpaca-peers"}', value: 1}
