# Runs .ci/run for pull requests, for main, and before a release.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # The tests need Debian's packages, and root for namespaces and mounts.
    # Their overlays cannot be stored on Docker's own, so /tmp is a volume.
    container:
      image: node:24-bookworm
      options: --privileged --init --shm-size 1g --volume /tmp
    steps:
      - uses: actions/checkout@v6
        with:
          # Tests of upgrades check out released commits.
          fetch-depth: 0
          persist-credentials: false
      - run: chown -R root:root . "$HOME"
      - run: CI_MINUTES=45 .ci/run

  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: docker://rhysd/actionlint:1.7.12
