# Adds named keys and an audit trail to docker-compose.yml. KEYS_DIR is a folder with keys.json, which
# uid 10001 must be able to read. Each node writes its trail to /data/audit.jsonl. Prometheus then gets the
# series for the alerts and the dashboard, but none of tenants, applications or conversations.
#
#   echo "POSTGRES_PASSWORD=$(openssl rand -hex 24)" >> .env     # once; for an existing volume, see CHANGELOG.md
#   KEYS_DIR=/etc/fastpaca/keys docker compose -f docker-compose.yml -f deploy/compose/access.yml up --build --wait

x-node: &node
  environment:
    FASTPACA_OPEN: "false"
    FASTPACA_KEYS_FILE: /keys/keys.json
    FASTPACA_AUDIT: file
  # The folder, because the mount of a file keeps the old content when an editor replaces it.
  volumes: ["${KEYS_DIR:?set it to the folder of keys.json}:/keys:ro"]

services:
  fastpaca-1: *node
  fastpaca-2: *node
  fastpaca-3: *node
  postgres:
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?the default is public, so put your own into .env}
