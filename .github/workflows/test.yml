# Runs `.ci/run all` in four shards, for pull requests, for main, and before a release.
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
    name: shard ${{ matrix.shard }}
    strategy:
      fail-fast: false
      matrix:
        shard: [1/4, 2/4, 3/4, 4/4]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          # Tests of upgrades check out released commits.
          fetch-depth: 0
          persist-credentials: false
      - run: .github/in-container.sh '.ci/run all --shard ${{ matrix.shard }}'

  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: docker://rhysd/actionlint:1.7.12
