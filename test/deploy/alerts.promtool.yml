# Unit tests of deploy/prometheus/alerts.yml, run by promtool: when each alert fires, and that a healthy cluster is silent.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 30s

tests:
  - name: a healthy cluster, also one that lost a node for a moment, fires nothing
    interval: 30s
    input_series:
      - {series: 'up{job="fastpaca",instance="a:4000"}', values: '1x120'}
      - {series: 'up{job="fastpaca",instance="b:4000"}', values: '1x120'}
      - {series: 'up{job="fastpaca",instance="c:4000"}', values: '1x40 0 1x80'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",instance="a:4000"}', values: '86x40 128 86x79'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",instance="b:4000"}', values: '86x40 129 86x79'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",instance="c:4000"}', values: '85x40 stale 85x79'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="a:4000"}', values: '257x120'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="b:4000"}', values: '257x120'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="c:4000"}', values: '257x120'}
      - {series: 'fastpaca_peers_up{job="fastpaca",instance="a:4000"}', values: '2x40 1 2x80'}
      - {series: 'fastpaca_peers_up{job="fastpaca",instance="b:4000"}', values: '2x120'}
      - {series: 'fastpaca_peers_up{job="fastpaca",instance="c:4000"}', values: '2x120'}
      - {series: 'fastpaca_raft_elections_total{job="fastpaca",instance="a:4000"}', values: '0x40 43x80'}
      - {series: 'fastpaca_disk_free_bytes{job="fastpaca",instance="a:4000"}', values: '50000000000x120'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="a:4000",status="201"}', values: '0+3000x120'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="a:4000",status="503"}', values: '0+10x120'}
      - {series: 'fastpaca_append_duration_ms_bucket{job="fastpaca",instance="a:4000",le="10"}', values: '0+3000x120'}
      - {series: 'fastpaca_append_duration_ms_bucket{job="fastpaca",instance="a:4000",le="+Inf"}', values: '0+3000x120'}
      - {series: 'fastpaca_archive_pending_rows{job="fastpaca",instance="a:4000"}', values: '300x120'}
      - {series: 'fastpaca_archive_attempted_total{job="fastpaca",instance="a:4000"}', values: '0+3000x120'}
      - {series: 'fastpaca_state_mismatches_total{job="fastpaca",instance="a:4000"}', values: '0x120'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 21m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 40m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 60m, exp_samples: []}

  - name: one node of three stays away
    interval: 30s
    input_series:
      - {series: 'up{job="fastpaca",instance="a:4000"}', values: '1x60'}
      - {series: 'up{job="fastpaca",instance="b:4000"}', values: '1x60'}
      - {series: 'up{job="fastpaca",instance="c:4000"}', values: '0x60'}
      - {series: 'fastpaca_peers_up{job="fastpaca",instance="a:4000"}', values: '1x60'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",instance="a:4000"}', values: '128x60'}
      - {series: 'fastpaca_raft_leaders{job="fastpaca",instance="b:4000"}', values: '129x60'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="a:4000"}', values: '257x60'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="b:4000"}', values: '257x60'}
    alert_rule_test:
      - eval_time: 2m
        alertname: FastpacaNodeDown
        exp_alerts: [{exp_labels: {job: fastpaca, instance: 'c:4000', severity: critical}, exp_annotations: {summary: c:4000 does not answer, description: 'Three nodes tolerate the loss of one. Start the node, or replace it.'}}]
      - eval_time: 2m
        alertname: FastpacaPeersMissing
        exp_alerts: [{exp_labels: {job: fastpaca, instance: 'a:4000', severity: warning}, exp_annotations: {summary: 'a:4000 is connected to 1 peers only', description: 'A node is down, cut off or refused. The logs of both name the reason (type peer).'}}]
      - eval_time: 20m
        alertname: FastpacaReplicasMissing
        exp_alerts: [{exp_labels: {job: fastpaca, severity: warning}, exp_annotations: {summary: '514 of 771 replicas are active', description: 'A node is down, or has damaged replicas (log type damage).'}}]
      - {eval_time: 20m, alertname: FastpacaGroupsWithoutLeader}

  - name: a refill of 100 GB in an hour fires nothing
    interval: 1m
    input_series:
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="a:4000"}', values: '257x180'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="b:4000"}', values: '257x180'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="c:4000"}', values: '1+4x64 257x115'}
      - {series: 'fastpaca_raft_snapshots_installed_total{job="fastpaca",instance="c:4000"}', values: '1+4x64 257x115'}
      - {series: 'fastpaca_disk_free_bytes{job="fastpaca",instance="c:4000"}', values: '200000000000-1562500000x64 100000000000x115'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[3h])', eval_time: 3h}

  - name: a refill that stalls is reported
    interval: 1m
    input_series:
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="a:4000"}', values: '257x40'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="b:4000"}', values: '257x40'}
      - {series: 'fastpaca_raft_groups{job="fastpaca",instance="c:4000"}', values: '1+4x10 41x30'}
      - {series: 'fastpaca_raft_snapshots_installed_total{job="fastpaca",instance="c:4000"}', values: '1+4x10 41x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="FastpacaReplicasMissing"}', value: 1}]

  - name: no quorum, no disk, bugs
    interval: 30s
    input_series:
      - {series: 'fastpaca_raft_leaders{job="fastpaca",instance="a:4000"}', values: '0x60'}
      - {series: 'fastpaca_disk_free_bytes{job="fastpaca",instance="a:4000"}', values: '268435456x60'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="a:4000",status="201"}', values: '0+90x60'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="a:4000",status="503"}', values: '0+10x60'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="a:4000",status="500"}', values: '0x30 1x30'}
      - {series: 'fastpaca_state_mismatches_total{job="fastpaca",instance="a:4000"}', values: '0x20 1x200'}
      - {series: 'fastpaca_state_mismatches_total{job="fastpaca",instance="b:4000"}', values: '0x220'}
      - {series: 'fastpaca_queue_refused_total{job="fastpaca",instance="a:4000"}', values: '0x30 500x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: FastpacaOverloaded}
      - eval_time: 16m
        alertname: FastpacaOverloaded
        exp_alerts: [{exp_labels: {job: fastpaca, instance: 'a:4000', severity: warning}, exp_annotations: {summary: 'a:4000 has refused calls that it could not serve in time', description: 'It got more calls than it can serve, or a leader or its disk was slow.'}}]
      - eval_time: 2m
        alertname: FastpacaGroupsWithoutLeader
        exp_alerts: [{exp_labels: {job: fastpaca, severity: critical}, exp_annotations: {summary: 0 of 257 groups have a leader, description: 'Contexts of the other groups accept no writes (503 raft_unavailable). Two of three nodes are down, or a node is not scraped.'}}]
      - eval_time: 1m
        alertname: FastpacaReadOnly
        exp_alerts: [{exp_labels: {job: fastpaca, instance: 'a:4000', severity: critical}, exp_annotations: {summary: 'a:4000 has 256MiB of free disk space', description: 'Appends are refused (503 read_only) for groups that it leads, and for groups with most replicas on full disks. Below the hard mark it stops writing.'}}]
      - eval_time: 12m
        alertname: FastpacaRefusals
        exp_alerts: [{exp_labels: {job: fastpaca, severity: critical}, exp_annotations: {summary: '10% of requests are answered 429 or 503', description: 'No quorum, a full disk, or too much load.'}}]
      - {eval_time: 10m, alertname: FastpacaInternalErrors}
      - eval_time: 16m
        alertname: FastpacaInternalErrors
        exp_alerts: [{exp_labels: {job: fastpaca, instance: 'a:4000', severity: critical}, exp_annotations: {summary: 'a:4000 answered requests with 500 (1)', description: 'A 500 is a bug of the server. Its log has the cause (type request_failed).'}}]
      - {eval_time: 9m, alertname: FastpacaStatesDiffer}
      # One comparison is enough, and it stays for somebody to see; the replica itself is made anew within seconds.
      - eval_time: 50m
        alertname: FastpacaStatesDiffer
        exp_alerts: [{exp_labels: {job: fastpaca, instance: 'a:4000', severity: critical}, exp_annotations: {summary: 'a:4000 found replicas with different states', description: 'A bug of the server or faulty hardware. A replica that differs from the majority is rebuilt automatically; without a majority nothing is done. The log names the group (type state_mismatch).'}}]
      - {eval_time: 80m, alertname: FastpacaStatesDiffer}

  - name: slow, busy, behind
    interval: 30s
    input_series:
      - {series: 'fastpaca_append_duration_ms_bucket{job="fastpaca",instance="a:4000",le="500"}', values: '0+90x80'}
      - {series: 'fastpaca_append_duration_ms_bucket{job="fastpaca",instance="a:4000",le="1000"}', values: '0+100x80'}
      - {series: 'fastpaca_append_duration_ms_bucket{job="fastpaca",instance="a:4000",le="+Inf"}', values: '0+100x80'}
      - {series: 'fastpaca_fsync_duration_ms_bucket{job="fastpaca",instance="a:4000",le="50"}', values: '0+90x80'}
      - {series: 'fastpaca_fsync_duration_ms_bucket{job="fastpaca",instance="a:4000",le="100"}', values: '0+100x80'}
      - {series: 'fastpaca_fsync_duration_ms_bucket{job="fastpaca",instance="a:4000",le="+Inf"}', values: '0+100x80'}
      - {series: 'fastpaca_storage_level0_files{job="fastpaca",instance="a:4000"}', values: '9x80'}
      - {series: 'fastpaca_raft_apply_lag_entries{job="fastpaca",instance="a:4000"}', values: '20000x80'}
      - {series: 'fastpaca_raft_elections_total{job="fastpaca",instance="a:4000"}', values: '0+3x80'}
      - {series: 'nodejs_eventloop_lag_p99_seconds{job="fastpaca",instance="a:4000"}', values: '0.5x80'}
      - {series: 'process_start_time_seconds{job="fastpaca",instance="a:4000"}', values: '1 2 3 4 5 5x80'}
      - {series: 'process_open_fds{job="fastpaca",instance="a:4000"}', values: '900x80'}
      - {series: 'process_max_fds{job="fastpaca",instance="a:4000"}', values: '1000x80'}
      - {series: 'fastpaca_streams_evicted_total{job="fastpaca",instance="a:4000"}', values: '0+60x80'}
      - {series: 'fastpaca_webhook_failed_total{job="fastpaca",instance="a:4000"}', values: '0+1x80'}
      - {series: 'fastpaca_trace_spans_dropped_total{job="fastpaca",instance="a:4000"}', values: '0+9x80'}
      - {series: 'fastpaca_webhook_dropped_total{job="fastpaca",instance="a:4000"}', values: '0x80'}
      - {series: 'fastpaca_archive_pending_rows{job="fastpaca",instance="a:4000"}', values: '200000x80'}
      - {series: 'fastpaca_contexts_lost{job="fastpaca",instance="a:4000"}', values: '1x80'}
      - {series: 'fastpaca_archive_attempted_total{job="fastpaca",instance="a:4000"}', values: '5x80'}
      - {series: 'fastpaca_job_failing{job="fastpaca",instance="a:4000",name="archive"}', values: '1x80'}
      - {series: 'fastpaca_job_failing{job="fastpaca",instance="a:4000",name="expiry"}', values: '0x66 1x13'}
      - {series: 'fastpaca_job_behind{job="fastpaca",instance="a:4000",name="erasure"}', values: '1x80'}
      - {series: 'fastpaca_disk_free_bytes{job="fastpaca",instance="a:4000"}', values: '20000000000-100000000x160'}
      - {series: 'fastpaca_peer_refused_total{job="fastpaca",instance="a:4000",reason="unauthorized"}', values: '0+1x80'}
      - {series: 'fastpaca_peer_refused_total{job="fastpaca",instance="a:4000",reason="not_founded"}', values: '0+1x80'}
      - {series: 'fastpaca_tls_certificate_expires_seconds{job="fastpaca",instance="a:4000"}', values: '1000000x80'}
      - {series: 'fastpaca_tls_certificate_expires_seconds{job="fastpaca",instance="without-tls:4000"}', values: '0x80'}
    # That each fires is seen by its series ALERTS; the words were compared above.
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="FastpacaSlowAppends"}', value: 1}
          - {labels: '{alertname="FastpacaSlowDisk"}', value: 1}
          - {labels: '{alertname="FastpacaStorageBehind"}', value: 1}
          - {labels: '{alertname="FastpacaApplyLag"}', value: 1}
          - {labels: '{alertname="FastpacaUnrest"}', value: 1}
          - {labels: '{alertname="FastpacaBusy"}', value: 1}
          - {labels: '{alertname="FastpacaFewFilesLeft"}', value: 1}
          - {labels: '{alertname="FastpacaStreamsEvicted"}', value: 1}
          - {labels: '{alertname="FastpacaWebhookFailing"}', value: 1}
          - {labels: '{alertname="FastpacaTracesLost"}', value: 1}
          - {labels: '{alertname="FastpacaPeersRefused"}', value: 1}
          - {labels: '{alertname="FastpacaCertificateEnds"}', value: 1}
          - {labels: '{alertname="FastpacaArchiveStuck"}', value: 1}
          - {labels: '{alertname="FastpacaArchiveBehind"}', value: 1}
          - {labels: '{alertname="FastpacaContextsLost"}', value: 1}
          - {labels: '{alertname="FastpacaJobFailing"}', value: 1}
          - {labels: '{alertname="FastpacaJobBehind"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertname=~"FastpacaRestarts",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="FastpacaRestarts"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertname="FastpacaDiskFillsUp",alertstate="firing"})
        eval_time: 65m
        exp_samples: [{labels: '{alertname="FastpacaDiskFillsUp"}', value: 1}]

  - name: keys stay stale, one audit line is lost, and many requests are forbidden
    interval: 1m
    input_series:
      - {series: 'fastpaca_keys_stale{job="fastpaca",instance="a:4000"}', values: '1x20'}
      - {series: 'fastpaca_audit_lost_total{job="fastpaca",instance="a:4000"}', values: '0x10 1x10'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="a:4000",status="403"}', values: '0+20x20'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="b:4000",status="403"}', values: '0+20x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="FastpacaKeysStale"}', value: 1}
          - {labels: '{alertname="FastpacaAuditLost"}', value: 1}
          - {labels: '{alertname="FastpacaForbidden"}', value: 1}

  - name: a short failure of the issuer, an old loss and a few 403 fire nothing
    interval: 1m
    input_series:
      - {series: 'fastpaca_keys_stale{job="fastpaca",instance="a:4000"}', values: '0x12 1x3 0x5'}
      - {series: 'fastpaca_audit_lost_total{job="fastpaca",instance="a:4000"}', values: '3x20'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="a:4000",status="403"}', values: '0+20x20'}
      - {series: 'fastpaca_http_requests_total{job="fastpaca",instance="a:4000",status="404"}', values: '0+600x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: []

  - name: one call is not stored, its record waits, and the settings of applications stay stale
    interval: 1m
    input_series:
      - {series: 'fastpaca_calls_not_stored_total{job="fastpaca",instance="a:4000"}', values: '0x10 1x20'}
      - {series: 'fastpaca_calls_unbilled{job="fastpaca",instance="a:4000"}', values: '1x20 0x10'}
      - {series: 'fastpaca_limit_unpriced_calls_total{job="fastpaca",instance="a:4000"}', values: '0x10 1x20'}
      - {series: 'fastpaca_apps_stale{job="fastpaca",instance="a:4000"}', values: '1x20 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="FastpacaCallsNotStored"}', value: 1}
          - {labels: '{alertname="FastpacaCallsUnbilled"}', value: 1}
          - {labels: '{alertname="FastpacaLimitMissesCalls"}', value: 1}
          - {labels: '{alertname="FastpacaAppsStale"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m, exp_samples: []}

  - name: the first failed model calls are reported, until they are ten minutes old
    interval: 30s
    input_series:
      - {series: 'fastpaca_model_errors_total{job="fastpaca",instance="a:4000"}', values: '0x20 2x40'}
      - {series: 'fastpaca_model_errors_total{job="fastpaca",instance="b:4000"}', values: '0x20 1x40'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",instance="a:4000",model="other",status="failed"}', values: '0x20 2x40'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",instance="b:4000",model="other",status="lost"}', values: '0x20 1x40'}
    alert_rule_test:
      - {eval_time: 10m, alertname: FastpacaModelCallsFailing}
      - eval_time: 15m
        alertname: FastpacaModelCallsFailing
        exp_alerts: [{exp_labels: {job: fastpaca, severity: critical}, exp_annotations: {summary: '3 model calls failed or were lost in ten minutes', description: 'The upstream is down, or refuses the key, a model or the rate. fastpaca_model_calls_total has the models and statuses.'}}]
      - {eval_time: 22m, alertname: FastpacaModelCallsFailing}

  - name: failed calls are reported also if the series of their model begins with them
    interval: 30s
    input_series:
      - {series: 'fastpaca_model_errors_total{job="fastpaca",instance="a:4000"}', values: '0x20 5x20'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",instance="a:4000",model="other",status="failed"}', values: '0x41'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",instance="a:4000",model="new",status="completed"}', values: '_x21 1x20'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",instance="a:4000",model="new",status="failed"}', values: '_x21 5x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="FastpacaModelCallsFailing"}', value: 1}]

  - name: no model calls, two failed calls, and 4% of many calls fire nothing
    interval: 30s
    input_series:
      - {series: 'fastpaca_model_errors_total{job="fastpaca",cluster="idle",instance="a:4000"}', values: '0x60'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",cluster="idle",instance="a:4000",model="other",status="failed"}', values: '0x60'}
      - {series: 'fastpaca_model_errors_total{job="fastpaca",cluster="quiet",instance="a:4000"}', values: '0x20 2x39'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",cluster="quiet",instance="a:4000",model="other",status="failed"}', values: '0x20 2x39'}
      - {series: 'fastpaca_model_errors_total{job="fastpaca",cluster="busy",instance="a:4000"}', values: '0+4x60'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",cluster="busy",instance="a:4000",model="gpt-4o",status="failed"}', values: '0+4x60'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",cluster="busy",instance="a:4000",model="gpt-4o",status="completed"}', values: '0+46x60'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",cluster="busy",instance="a:4000",model="gpt-4o",status="stopped"}', values: '0+50x60'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}

  - name: 6% of many model calls are reported
    interval: 30s
    input_series:
      - {series: 'fastpaca_model_errors_total{job="fastpaca",instance="a:4000"}', values: '0+6x40'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",instance="a:4000",model="gpt-4o",status="failed"}', values: '0+6x40'}
      - {series: 'fastpaca_model_calls_total{job="fastpaca",instance="a:4000",model="gpt-4o",status="completed"}', values: '0+94x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="FastpacaModelCallsFailing"}', value: 1}]
