# Adds the settings of applications to docker-compose.yml. APPS_DIR is a folder with apps.json, which
# uid 10001 must be able to read. If an entry has a key_env, put that variable into apps.env in the same
# folder, and add access.yml too. Needs Compose 2.24.
#
#   APPS_DIR=/etc/fastpaca/apps docker compose -f docker-compose.yml -f deploy/compose/apps.yml up --build --wait

x-node: &node
  environment:
    FASTPACA_APPS_FILE: /apps/apps.json
  env_file: [{path: "${APPS_DIR}/apps.env", required: false}]
  # The folder, because the mount of a file keeps the old content when an editor replaces it.
  volumes: ["${APPS_DIR:?set it to the folder of apps.json}:/apps:ro"]

services:
  fastpaca-1: *node
  fastpaca-2: *node
  fastpaca-3: *node
