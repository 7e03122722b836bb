# Unit tests of the alerts on backups, run by promtool. Time begins at 0, and a backup at 1 s is the first.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 5m

tests:
  - name: nightly backups are silent; stopped, failed and missing ones are not
    interval: 5m
    input_series:
      # A failure that is mended within the hour, and a new node that has no record yet.
      - {series: 'fastpaca_backup_finished_seconds{job="fastpaca",cluster="nightly",instance="a"}', values: '1x293 88200x70'}
      - {series: 'fastpaca_backup_failed_seconds{job="fastpaca",cluster="nightly",instance="a"}', values: '0x287 86400x76'}
      - {series: 'fastpaca_backup_finished_seconds{job="fastpaca",cluster="nightly",instance="b"}', values: '0x364'}
      - {series: 'fastpaca_backup_finished_seconds{job="fastpaca",cluster="stopped",instance="a"}', values: '1x364'}
      - {series: 'fastpaca_backup_finished_seconds{job="fastpaca",cluster="stopped",instance="b"}', values: '1x364'}
      - {series: 'fastpaca_backup_finished_seconds{job="fastpaca",cluster="failed",instance="a"}', values: '1x99 30000x264'}
      - {series: 'fastpaca_backup_failed_seconds{job="fastpaca",cluster="failed",instance="a"}', values: '0x311 93600x52'}
      - {series: 'fastpaca_backup_finished_seconds{job="fastpaca",cluster="never",instance="a"}', values: '0x364'}
      - {series: 'fastpaca_backup_failed_seconds{job="fastpaca",cluster="never",instance="a"}', values: '0x364'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[25h])', eval_time: 25h, exp_samples: []}
      - expr: count by (alertname, cluster, severity) (ALERTS{alertstate="firing"})
        eval_time: 28h
        exp_samples:
          - {labels: '{alertname="FastpacaBackupOld",cluster="stopped",severity="warning"}', value: 1}
          - {labels: '{alertname="FastpacaBackupFailed",cluster="failed",severity="warning"}', value: 1}
          - {labels: '{alertname="FastpacaNoBackup",cluster="never",severity="info"}', value: 1}
