# Adds a nightly, encrypted backup to docker-compose.yml. Its settings are in backup.env, beside that
# file: docs/off-site.md.
#
#   docker compose -f docker-compose.yml -f deploy/compose/backup.yml up --build --wait

services:
  backup:
    build: .
    image: fastpaca:dev
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    init: true
    entrypoint: [fastpaca-off-site, /data, "${BACKUP_AT:-03:00}"]
    env_file: [backup.env]
    environment:
      FASTPACA_URL: http://fastpaca-1:4000,http://fastpaca-2:4000,http://fastpaca-3:4000
    # In place of the check of the image, which asks a node.
    healthcheck:
      test: [CMD, test, -w, /data]
    volumes: ["backup:/data"]

volumes:
  backup:
