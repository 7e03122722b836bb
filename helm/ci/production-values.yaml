# All features: archive, summaries, backups, TLS, monitoring, named keys, JWTs, tenants, audit, custom scheduling and resources.
image:
  repository: registry.example.com/context-store
  tag: 0.1.0@sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
  pullSecrets: [{name: registry}]
replicas: 5
foundingMembers: 3
auth:
  keysSecret: fastpaca-named-keys
  jwt:
    jwksUrl: https://login.example.com/.well-known/jwks.json
    issuer: https://login.example.com/
    audience: fastpaca
    contexts: "{sub}/*"
    tenant: "{org_id}"
    rights: read,write
tenantLimits: {requests: 6000, bytes: 100000000, contexts: 10000, acme: {requests: 60000}}
corsOrigins: [https://chat.example.com, https://admin.example.com]
audit: {enabled: true}
archiver:
  enabled: true
  databaseUrl: postgres://fastpaca:p%40ss@db.example:5432/fastpaca
  caSecret: postgres-ca
upstream: {url: "https://models.example.com:8443/v1", key: the-key-of-the-upstream, summaryModel: small, headers: [x-team, X-Project]}
apps:
  "*": {ttl_seconds: 7776000}
  support: {policy: {strategy: summary}, if_store_fails: answer, max_usd_per_day: 200}
backup:
  enabled: true
  existingSecret: fastpaca-backup
  filesSecret: fastpaca-backup-files
  serviceAccountName: backup
  schedule: 30 1 * * *
  timeZone: Europe/Stockholm
  keep: daily=14,monthly=6
  storage: {size: 500Gi, className: standard}
  egress: [{ports: [{port: 9000}]}]
tls:
  existingSecret: fastpaca-tls
config:
  FASTPACA_RATE_LIMIT: 6000000
  FASTPACA_LOG_LEVEL: warn
  MIGRATE_ON_BOOT: false
  FASTPACA_TAIL_KEEP: "500"
  FASTPACA_TLS_CLIENT_AUTH: require
  OTEL_EXPORTER_OTLP_ENDPOINT: http://collector.monitoring:4318
  OTEL_TRACES_SAMPLER: parentbased_traceidratio
  OTEL_TRACES_SAMPLER_ARG: 0.05
configSecrets: [fastpaca-webhook]
service:
  type: LoadBalancer
  port: 443
  annotations: {example.com/internal: "true"}
storage: {size: 200Gi, className: fast}
nodeSelector: {disk: nvme}
tolerations: [{key: dedicated, operator: Equal, value: fastpaca, effect: NoSchedule}]
priorityClassName: important
podAnnotations: {example.com/team: chat}
podLabels: {team: chat}
networkPolicy:
  from:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  egress:
    enabled: true
    # Postgres, and the trace collector.
    rules:
      - ports: [{port: 5432}]
      - ports: [{port: 4318}]
        to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
metrics:
  token: scrape-me-with-this
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
  prometheusRule: {enabled: true, labels: {release: prometheus}}
  dashboard: {enabled: true}
