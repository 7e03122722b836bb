# Unit tests of the forecasts of a full disk, run by promtool.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 1h

tests:
  - name: a disk that refuses appends on day 10 is reported on day 3
    interval: 1h
    input_series:
      - {series: 'fastpaca_disk_free_bytes{job="fastpaca",instance="a:4000"}', values: '24500000000-100000000x100'}
      - {series: 'fastpaca_disk_guarded{job="fastpaca",instance="a:4000"}', values: '0x100'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname=~"FastpacaDisk.*",alertstate="firing"}[70h])', eval_time: 70h}
      - expr: count by (alertname) (ALERTS{alertname=~"FastpacaDisk.*",alertstate="firing"})
        eval_time: 72h
        exp_samples: [{labels: '{alertname="FastpacaDiskFullInAWeek"}', value: 1}]

  - name: a disk that fills fast until cooling holds it at a quarter fires nothing
    interval: 1h
    input_series:
      - {series: 'fastpaca_disk_free_bytes{job="fastpaca",instance="a:4000"}', values: '20000000000-500000000x30 6500000000-500000000x4 6500000000-500000000x4 6500000000-500000000x4 6500000000-500000000x4 5000000000x60'}
      - {series: 'fastpaca_disk_guarded{job="fastpaca",instance="a:4000"}', values: '1x111'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname=~"FastpacaDisk.*",alertstate="firing"}[110h])', eval_time: 110h}

  - name: a disk that cooling no longer holds is reported
    interval: 1h
    input_series:
      - {series: 'fastpaca_disk_free_bytes{job="fastpaca",instance="a:4000"}', values: '5000000000x48 5000000000-20000000x80'}
      - {series: 'fastpaca_disk_guarded{job="fastpaca",instance="a:4000"}', values: '1x99 0x30'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname=~"FastpacaDisk.*",alertstate="firing"}[99h])', eval_time: 99h}
      - expr: count by (alertname) (ALERTS{alertname=~"FastpacaDisk.*",alertstate="firing"})
        eval_time: 113h
        exp_samples: [{labels: '{alertname="FastpacaDiskFullInAWeek"}', value: 1}]

  - name: a refill fires nothing in the days after it
    interval: 1h
    input_series:
      - {series: 'fastpaca_disk_free_bytes{job="fastpaca",instance="a:4000"}', values: '200000000000x24 100000000000x80'}
      - {series: 'fastpaca_raft_snapshots_installed_total{job="fastpaca",instance="a:4000"}', values: '0x24 257x80'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname=~"FastpacaDisk.*",alertstate="firing"}[100h])', eval_time: 100h}
