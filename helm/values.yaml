# Values of the chart. helm/README.md explains them; values.schema.json refuses unknown ones.

image:
  # Required with the chart of a checkout: the image that you built and pushed.
  repository: ""
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Members of the cluster. When it is lowered, helm upgrade first drains and removes the surplus ones: README.md, "Scale".
replicas: 3
# Members that found the cluster. Never change it after the first install.
foundingMembers: 3

# DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

auth:
  # An API key with all rights. With false, and without keysSecret and jwt, everyone who reaches the Service can read,
  # change and delete every conversation. Clients must then use the Service's name (NAME or NAME.NAMESPACE.svc) or a name
  # of config.FASTPACA_ALLOWED_HOSTS.
  enabled: true
  # Name of an existing Secret with the keys api-key and cluster-secret (comma-separated for rotation). Required with
  # GitOps, where generated secrets would change with every rendering.
  existingSecret: ""
  # Empty: generated at the first install and kept, also after the release is deleted.
  apiKey: ""
  clusterSecret: ""
  # Name of a Secret whose key keys.json has named keys with their rights. Changes need no restart.
  keysSecret: ""
  jwt:
    # Name of a Secret whose key jwt-secret verifies JWTs with HMAC (comma-separated for rotation).
    existingSecret: ""
    # Key set of the issuer: its URL, or the name of a Secret with the key jwks.json.
    jwksUrl: ""
    jwksSecret: ""
    # Comma-separated values, one of which the claims iss and aud must have. An empty issuer is any.
    # The audience is required, and "*" is any.
    issuer: ""
    audience: ""
    # What every JWT may do, with claims in braces, such as "{sub}/*", "{org_id}" and "read,write".
    # Empty: as its claims contexts, tenant and scope say.
    contexts: ""
    tenant: ""
    rights: ""

# Limits for every tenant, with overrides for named tenants: {requests: 6000, contexts: 10000, acme: {requests: 60000}}
tenantLimits: {}
# Origins whose pages may call the API. Empty: pages of any origin, with a token or JWT only.
corsOrigins: []

audit:
  # Writes the audit trail to the pod's log, as lines with "type":"audit".
  enabled: false

tls:
  # Name of a Secret with tls.crt, tls.key and ca.crt. README.md lists the names of the certificate. Empty: no TLS.
  existingSecret: ""

archiver:
  enabled: false
  # postgres://…, or an existing Secret and its key.
  databaseUrl: ""
  existingSecret: ""
  existingSecretKey: DATABASE_URL
  # Name of a Secret whose key ca.crt has the authority of the database's certificate. Sets PGSSLROOTCERT.
  caSecret: ""

# The model server that writes summaries: docs/summaries.md.
upstream:
  # Base URL of OpenAI's API, such as https://api.openai.com/v1. Without it and anthropic.url, the members call no chat model.
  url: ""
  # Its key, or an existing Secret and its key. Both empty: the server needs none.
  key: ""
  existingSecret: ""
  existingSecretKey: upstream-key
  # Empty: each context's model, or else the server's only one.
  summaryModel: ""
  # Names of further request headers that the gateway passes on: docs/gateway/upstream.md.
  headers: []
  # Name of a Secret whose key ca.crt has the authority of its certificate. Sets NODE_EXTRA_CA_CERTS.
  caSecret: ""

# A model server of its own for Anthropic's Messages API. upstream.summaryModel, headers and caSecret apply to it too.
anthropic:
  # Base URL, such as https://api.anthropic.com. Empty: upstream.url gets these calls.
  url: ""
  # Its key, or an existing Secret and its key. Both empty: the server needs none.
  key: ""
  existingSecret: ""
  existingSecretKey: anthropic-key

# Recall by meaning: docs/recall.md. It needs the archiver, and pgvector in its database.
embedding:
  # Such as text-embedding-3-small. It gets the texts of all messages. Empty: recall goes by words.
  model: ""
  # Base URL of its server, to which upstream.caSecret applies too. Empty: upstream.url, with the upstream's key.
  url: ""
  # The key for that URL, or an existing Secret and its key.
  key: ""
  existingSecret: ""
  existingSecretKey: embedding-key
  # Texts before each question and each passage, such as "query: " and "passage: " for E5.
  queryPrefix: ""
  passagePrefix: ""

# Settings of applications, as in FASTPACA_APPS_FILE: docs/gateway/apps.md. Such as {support: {ttl_seconds: 2592000}}.
# The first entry restarts the members; later changes do not. The variable of a key_env comes from configSecrets.
apps: {}

# Encrypted backups to a restic repository: docs/off-site.md.
backup:
  enabled: false
  # Name of a Secret whose keys are variables: RESTIC_REPOSITORY, RESTIC_PASSWORD and the storage's credentials.
  # If auth.enabled is false and the members ask for a key, also an operator's FASTPACA_API_KEY.
  existingSecret: ""
  # Name of a Secret that is mounted at /files, for variables that name a file, such as RESTIC_CACERT.
  filesSecret: ""
  # An existing account, for storage that trusts the pod's identity. Empty: that of the members.
  serviceAccountName: ""
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # BACKUP_KEEP, such as "daily=7,monthly=6" or "all". Empty: every backup of 7 days, and one a week for 4 weeks.
  keep: ""
  # Space for one compressed copy of all conversations, the archived ones too.
  storage:
    size: 10Gi
    # Empty: on the disk of the pod's machine. Otherwise each run gets a volume of this class.
    className: ""
  resources:
    requests:
      cpu: 500m
      memory: 512Mi
    limits:
      memory: 2Gi
  # With networkPolicy.egress.enabled: items of egress for the repository. Empty: port 443 at any address.
  egress: []

# Other variables of fastpaca.example.env, such as FASTPACA_RATE_LIMIT: 600
config: {}
# Names of existing Secrets whose keys are variables, such as FASTPACA_COMPACTION_WEBHOOK_SECRET.
configSecrets: []

service:
  type: ClusterIP
  port: 4000
  annotations: {}

storage:
  # To change it later, follow "Enlarge the disks" in README.md.
  size: 20Gi
  # Empty: the default class. Use SSDs: every write waits for the disk.
  className: ""

# Three members with these resources hold 10,000 people, also after the loss of one: docs/install.md#people-online.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 4Gi

# Kernel settings of the pods. The kernel buffers up to 4 MiB for each reader that stops reading, which counts against
# the memory limit. {net.ipv4.tcp_notsent_lowat: "16384"} prevents that. It is off by default, because the kubelet must
# list it in allowedUnsafeSysctls, and the Pod Security levels baseline and restricted may refuse it.
sysctls: {}

# hard: one member for each machine. soft: preferred. off: no rule.
podAntiAffinity: hard
# Label by which members are spread over zones.
topologyKey: topology.kubernetes.io/zone
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Allows pods of this namespace and those that `from` lists.
  enabled: true
  # Items of ingress.from, such as the ingress controller and Prometheus.
  from: []
  egress:
    # Limits outgoing traffic to the members, DNS, the ports of auth.jwt.jwksUrl and of all model servers, and `rules`.
    enabled: false
    # Items of egress.to for auth.jwt.jwksUrl. Empty: any address, since a policy cannot name a host.
    jwksTo: []
    # The same for upstream.url, anthropic.url, embedding.url and the upstreams of apps.
    upstreamTo: []
    anthropicTo: []
    embeddingTo: []
    appsTo: []
    # Items of egress, such as Postgres, the webhook and the trace collector.
    rules: []

metrics:
  # Bearer token of GET /metrics. Empty: anyone can scrape, but gets no series of tenants, applications and conversations.
  token: ""
  # These need the Prometheus Operator.
  serviceMonitor:
    enabled: false
    interval: 15s
    # Name of a Secret with tls.crt and tls.key that Prometheus presents. Empty: tls.existingSecret if
    # config.FASTPACA_TLS_CLIENT_AUTH is require, else none.
    clientSecret: ""
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap with the label grafana_dashboard, which Grafana's chart loads.
  dashboard:
    enabled: false
