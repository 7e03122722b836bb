# Unit tests of deploy/prometheus/alerts.yml for several clusters, and for targets that vanish.
# Each lists all firing alerts; alerts.promtool.yml compares their texts.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster does not hide one without leaders
    interval: 15s
    input_series:
      - {series: 'fastpaca_raft_leaders{job="fastpaca",namespace="prod",instance="p0"}', values: '0x200'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",namespace="prod",instance="p1"}', values: '0x200'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",namespace="staging",instance="s0"}', values: '86x200'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",namespace="staging",instance="s1"}', values: '86x200'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",namespace="staging",instance="s2"}', values: '85x200'}
      - {series: 'fastpaca_peers_up{job="fastpaca",namespace="staging",instance="s0"}', values: '2x200'}
      - {series: 'up{job="fastpaca",namespace="prod",instance="p0"}', values: '1x200'}
      - {series: 'up{job="fastpaca",namespace="prod",instance="p1"}', values: '1x200'}
      - {series: 'up{job="fastpaca",namespace="prod",instance="p2"}', values: '1x200'}
      - {series: 'up{job="fastpaca",namespace="staging",instance="s0"}', values: '1x200'}
      - {series: 'up{job="fastpaca",namespace="staging",instance="s1"}', values: '1x200'}
      - {series: 'up{job="fastpaca",namespace="staging",instance="s2"}', values: '1x200'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="FastpacaGroupsWithoutLeader",namespace="prod"}', value: 1}

  - name: sums keep apart clusters that differ in the label cluster
    interval: 1m
    input_series:
      - {series: 'fastpaca_raft_groups{job="fastpaca",cluster="a"}', values: '514x20'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",cluster="b"}', values: '771x20'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",cluster="a",status="503"}', values: '0+10x20'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",cluster="b",status="200"}', values: '0+9000x20'}
      - {series: 'fastpaca_archive_pending_rows{job="fastpaca",cluster="a"}', values: '60000x20'}
      - {series: 'fastpaca_archive_pending_rows{job="fastpaca",cluster="b"}', values: '60000x20'}
      - {series: 'fastpaca_archive_attempted_total{job="fastpaca",cluster="a"}', values: '0x20'}
      - {series: 'fastpaca_archive_attempted_total{job="fastpaca",cluster="b"}', values: '0+9000x20'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="FastpacaReplicasMissing",cluster="a"}', value: 1}
          - {labels: '{alertname="FastpacaRefusals",cluster="a"}', value: 1}
          - {labels: '{alertname="FastpacaArchiveStuck",cluster="a"}', value: 1}

  - name: sums keep apart clusters that differ in the label service
    interval: 1m
    input_series:
      - {series: 'fastpaca_raft_groups{job="fastpaca",service="a"}', values: '514x20'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",service="b"}', values: '771x20'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",service="a",status="503"}', values: '0+10x20'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",service="b",status="200"}', values: '0+9000x20'}
      - {series: 'fastpaca_archive_pending_rows{job="fastpaca",service="a"}', values: '60000x20'}
      - {series: 'fastpaca_archive_pending_rows{job="fastpaca",service="b"}', values: '60000x20'}
      - {series: 'fastpaca_archive_attempted_total{job="fastpaca",service="a"}', values: '0x20'}
      - {series: 'fastpaca_archive_attempted_total{job="fastpaca",service="b"}', values: '0+9000x20'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="FastpacaReplicasMissing",service="a"}', value: 1}
          - {labels: '{alertname="FastpacaRefusals",service="a"}', value: 1}
          - {labels: '{alertname="FastpacaArchiveStuck",service="a"}', value: 1}

  - name: a member is Pending, among nodes without fastpaca_cluster_members
    interval: 15s
    input_series:
      - {series: 'up{job="fastpaca",instance="p0"}', values: '1x200'}
      - {series: 'up{job="fastpaca",instance="p1"}', values: '1x200'}
      - {series: 'up{job="fastpaca",instance="p2"}', values: '1x8 stale'}
      - {series: 'fastpaca_peers_up{job="fastpaca",instance="p0"}', values: '2x8 1x190'}
      - {series: 'fastpaca_peers_up{job="fastpaca",instance="p1"}', values: '2x8 1x190'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="FastpacaNodeDown",instance="p2"}', value: 1}
          - {labels: '{alertname="FastpacaPeersMissing",instance="p0"}', value: 1}
          - {labels: '{alertname="FastpacaPeersMissing",instance="p1"}', value: 1}

  - name: a member is Pending for hours
    interval: 1m
    input_series:
      - {series: 'up{job="fastpaca",instance="p0"}', values: '1x130'}
      - {series: 'up{job="fastpaca",instance="p1"}', values: '1x130'}
      - {series: 'up{job="fastpaca",instance="p2"}', values: '1x2 stale'}
      - {series: 'fastpaca_cluster_members{job="fastpaca",instance="p0"}', values: '3x130'}
      - {series: 'fastpaca_peers_up{job="fastpaca",instance="p0"}', values: '2x2 1x130'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FastpacaNodeDown",instance="p2"}', value: 1}
          - {labels: '{alertname="FastpacaMembersMissing"}', value: 1}
          - {labels: '{alertname="FastpacaPeersMissing",instance="p0"}', value: 1}
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="FastpacaMembersMissing"}', value: 1}
          - {labels: '{alertname="FastpacaPeersMissing",instance="p0"}', value: 1}

  - name: a removed member is not missed
    interval: 1m
    input_series:
      - {series: 'up{job="fastpaca",instance="p0"}', values: '1x20'}
      - {series: 'up{job="fastpaca",instance="p1"}', values: '1x20'}
      - {series: 'up{job="fastpaca",instance="p2"}', values: '1x20'}
      - {series: 'up{job="fastpaca",instance="p3"}', values: '1x2 stale'}
      - {series: 'fastpaca_cluster_members{job="fastpaca",instance="p0"}', values: '4x2 3x20'}
      - {series: 'fastpaca_peers_up{job="fastpaca",instance="p0"}', values: '3x2 2x20'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []

  - name: a member that returns at another address is not missed
    interval: 1m
    input_series:
      - {series: 'up{job="fastpaca",instance="p0"}', values: '1x20'}
      - {series: 'up{job="fastpaca",instance="p1"}', values: '1x20'}
      - {series: 'up{job="fastpaca",instance="old"}', values: '1x2 stale'}
      - {series: 'up{job="fastpaca",instance="new"}', values: '_x3 1x20'}
      - {series: 'fastpaca_cluster_members{job="fastpaca",instance="p0"}', values: '3x20'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []

  - name: the last target of a cluster vanishes
    interval: 1m
    input_series:
      - {series: 'up{job="fastpaca",instance="p0"}', values: '1x2 stale'}
      - {series: 'fastpaca_cluster_members{job="fastpaca",instance="p0"}', values: '1x2 stale'}
    promql_expr_test:
      - expr: count without (alertstate, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FastpacaNodeDown",instance="p0"}', value: 1}
