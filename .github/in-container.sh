#!/usr/bin/env bash
# Runs a shell command on a copy of the checkout, in the container of the Dockerfile beside this file.
# The tests need Debian's packages, and root for namespaces and mounts. Their overlays cannot be
# stored on Docker's own, so /tmp is a volume.
set -euo pipefail
cd "$(dirname "$0")/.."

docker build --tag fastpaca-tests - < .github/Dockerfile
exec docker run --rm --privileged --init --shm-size 1g --env CI --volume /tmp \
  --volume "$PWD:/checkout:ro" --volume /fastpaca --workdir /fastpaca fastpaca-tests \
  bash -c "cp -R /checkout/. . && $1"
