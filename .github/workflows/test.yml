# Runs the parts of `.ci/run all` side by side, for pull requests, for main, and before a release.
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
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part:
          - check
          - short
          - python
          - core
          - campaign
          - simulation
          - benchmarks
          - install
          - deployment
          - browser
          - frameworks
          - programs
          - drills
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          # Tests of upgrades check out released commits.
          fetch-depth: 0
          persist-credentials: false
      - run: .github/in-container.sh '.ci/run ${{ matrix.part }}'

  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: docker://rhysd/actionlint:1.7.12
