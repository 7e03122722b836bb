# Runs what test.yml leaves out, each week and before a release: the soaks, the deployment on
# Kubernetes, and the builds that need Docker or an arm64 machine. The release publishes these builds.
name: Soak

on:
  schedule:
    - cron: '17 3 * * 1'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: >-
          .github/in-container.sh
          'test/tools/install.sh && sdk/python/test.sh --install && npm ci && npm run test:soak'

  kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm ci
      - name: Install kind, kubectl, Helm and SeaweedFS
        run: |
          docker build --target micromamba --tag micromamba - < .github/Dockerfile
          docker cp "$(docker create micromamba):/bin/micromamba" "$RUNNER_TEMP/micromamba"
          "$RUNNER_TEMP/micromamba" create --quiet --yes --prefix "$RUNNER_TEMP/tools" \
            --override-channels --channel conda-forge \
            kubernetes-kind=0.31.0 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 seaweedfs=4.18
          echo "$RUNNER_TEMP/tools/bin" >> "$GITHUB_PATH"
      - name: Start the cluster
        run: |
          sudo sysctl fs.inotify.max_user_instances=1024 fs.inotify.max_user_watches=524288
          .github/kind.sh up
      - run: npm run test:kubernetes
        env:
          TEST_KUBE_IMAGES: localhost/fastpaca
          TEST_KUBE_MACHINE: ${{ github.workspace }}/.github/kind.sh
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: kubernetes-logs
          path: /tmp/fastpaca-deployment-*/*.log

  platforms:
    strategy:
      matrix:
        include:
          - { arch: x64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: npm ci
      - name: Install bubblewrap, and allow its namespaces
        run: |
          sudo apt-get update --quiet=2
          sudo apt-get install --quiet=2 bubblewrap
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Build and test the binary and the wheels
        run: |
          npm run test:install -- binary pip
          "build/fastpaca-linux-$ARCH" --sbom > "build/fastpaca-linux-$ARCH.cdx.json"
      - name: Keep one copy of the client's wheel
        if: matrix.arch != 'x64'
        run: rm build/wheels/*-any.whl
      - uses: actions/upload-artifact@v6
        with:
          name: program-${{ matrix.arch }}
          path: |
            build/fastpaca-linux-${{ matrix.arch }}*
            build/wheels
          if-no-files-found: error
      - name: Build and start the image
        run: |
          docker build --tag "fastpaca:$ARCH" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker run --detach --name store --read-only -e FASTPACA_OPEN=true -p 127.0.0.1:4000:4000 "fastpaca:$ARCH"
          curl --fail --retry 60 --retry-delay 1 --retry-all-errors 127.0.0.1:4000/health/ready
          docker exec store fastpaca cluster status
          docker stop store
          docker save --output "build/image-$ARCH.tar" "fastpaca:$ARCH"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.arch }}
          path: build/image-${{ matrix.arch }}.tar
          if-no-files-found: error
          retention-days: 7
