# Example. The job must be called fastpaca and list every node, because alerts sum over them.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: fastpaca
    static_configs:
      - targets: [fastpaca-1.internal:4000, fastpaca-2.internal:4000, fastpaca-3.internal:4000]
        # With several clusters, list each one with a name of its own:
        # labels: {cluster: production}
    # With FASTPACA_METRICS_TOKEN, which nodes with keys need for the series of tenants and applications:
    # authorization: {credentials_file: /etc/prometheus/fastpaca-metrics-token}
    # With TLS:
    # scheme: https
    # tls_config:
    #   ca_file: /etc/prometheus/fastpaca-ca.crt
    # With FASTPACA_TLS_CLIENT_AUTH=require, also a certificate of FASTPACA_TLS_CA:
    #   cert_file: /etc/prometheus/fastpaca-client.crt
    #   key_file: /etc/prometheus/fastpaca-client.key
