# Three nodes, Postgres for the archive and Prometheus, to try on one machine. For production see docs/install.md.
#
#   echo "FASTPACA_CLUSTER_SECRET=$(openssl rand -hex 32)" >> .env    # optional: lets a node with an empty volume rejoin
#   docker compose up --build --wait
#   curl localhost:4000/health/ready      # the nodes: 4000, 4001, 4002; Prometheus: 9090
#
# Programs on this machine need no key. deploy/compose/access.yml adds keys and an audit trail,
# deploy/compose/backup.yml nightly backups, deploy/compose/apps.yml the settings of applications.
#
# For the gateway and summaries, set FASTPACA_UPSTREAM_URL or FASTPACA_ANTHROPIC_URL in your shell or in .env. With the key
# of either, the nodes refuse an open API: add deploy/compose/access.yml, and give a key the right generate.
# For recall by meaning, also set FASTPACA_EMBEDDING_MODEL: docs/recall.md.

x-node: &node
  build: .
  image: fastpaca:dev
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # A node stops within 10 s, and gives the gateway's answers 45 s more.
  stop_grace_period: 65s
  ulimits:
    nofile: 65536
  # Otherwise the kernel buffers up to 4 MiB for each reader that stops reading.
  sysctls:
    net.ipv4.tcp_notsent_lowat: 16384
  depends_on:
    postgres:
      condition: service_healthy

x-environment: &environment
  FASTPACA_CLUSTER_SEED: fastpaca-1:4000,fastpaca-2:4000,fastpaca-3:4000
  FASTPACA_CLUSTER_SIZE: "3"
  # The ports below are published on 127.0.0.1 only.
  FASTPACA_OPEN: "true"
  FASTPACA_ARCHIVER_ENABLED: "true"
  DATABASE_URL: postgres://fastpaca:${POSTGRES_PASSWORD:-fastpaca}@postgres:5432/fastpaca
  # Without a value, Compose passes a variable on only if it is set.
  FASTPACA_CLUSTER_SECRET:
  FASTPACA_UPSTREAM_URL:
  FASTPACA_UPSTREAM_KEY:
  FASTPACA_ANTHROPIC_URL:
  FASTPACA_ANTHROPIC_KEY:
  FASTPACA_UPSTREAM_HEADERS:
  FASTPACA_SUMMARY_MODEL:
  FASTPACA_EMBEDDING_MODEL:
  FASTPACA_EMBEDDING_URL:
  FASTPACA_EMBEDDING_KEY:
  FASTPACA_EMBEDDING_QUERY_PREFIX:
  FASTPACA_EMBEDDING_PASSAGE_PREFIX:

services:
  fastpaca-1:
    <<: *node
    environment:
      <<: *environment
      FASTPACA_NODE_NAME: fastpaca-1
      FASTPACA_ADVERTISE: fastpaca-1:4000
    ports: ["127.0.0.1:4000:4000"]
    volumes: ["fastpaca-1:/data"]

  fastpaca-2:
    <<: *node
    environment:
      <<: *environment
      FASTPACA_NODE_NAME: fastpaca-2
      FASTPACA_ADVERTISE: fastpaca-2:4000
    ports: ["127.0.0.1:4001:4000"]
    volumes: ["fastpaca-2:/data"]

  fastpaca-3:
    <<: *node
    environment:
      <<: *environment
      FASTPACA_NODE_NAME: fastpaca-3
      FASTPACA_ADVERTISE: fastpaca-3:4000
    ports: ["127.0.0.1:4002:4000"]
    volumes: ["fastpaca-3:/data"]

  postgres:
    # postgres:18 with pgvector. Another Debian than trixie could sort the indexes of an existing volume differently.
    image: pgvector/pgvector:pg18-trixie
    restart: unless-stopped
    environment:
      POSTGRES_USER: fastpaca
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:-fastpaca}
      POSTGRES_DB: fastpaca
    healthcheck:
      test: ["CMD", "pg_isready", "--username=fastpaca", "--dbname=fastpaca"]
      interval: 2s
      timeout: 2s
      retries: 30
    volumes: ["postgres:/var/lib/postgresql"]

  prometheus:
    image: prom/prometheus:v3.8.0
    restart: unless-stopped
    command: ["--config.file=/etc/prometheus/compose.yml", "--storage.tsdb.path=/prometheus"]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - prometheus:/prometheus

volumes:
  fastpaca-1:
  fastpaca-2:
  fastpaca-3:
  postgres:
  prometheus:
