# Tests and builds everything, and publishes it for a tag vX.Y.Z. A manual run publishes nothing.
# Each destination has its own job, which can be run again. Secrets: NPM_TOKEN, PYPI_TOKEN.
name: Release

on:
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

concurrency: release

defaults:
  run:
    shell: bash

jobs:
  test:
    uses: ./.github/workflows/test.yml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - name: Check the tag and the secrets
        if: github.event_name == 'push'
        env:
          HAS_SECRETS: ${{ secrets.NPM_TOKEN != '' && secrets.PYPI_TOKEN != '' }}
        run: |
          version=$(node --print "require('./package.json').version")
          if [[ $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but package.json has $version"
            exit 1
          fi
          if [[ $HAS_SECRETS != true ]]; then
            echo '::error::Add the secrets NPM_TOKEN and PYPI_TOKEN to the repository'
            exit 1
          fi
      - run: npm ci
      - name: Pack the npm packages
        run: |
          mkdir -p build/npm
          npm pack --pack-destination build/npm
          npm pack --pack-destination build/npm --workspace sdk --workspace cli
      - name: Pack the chart
        run: scripts/release-chart.sh "ghcr.io/${GITHUB_REPOSITORY,,}"
      - uses: actions/upload-artifact@v6
        with:
          name: packages
          path: |
            build/npm
            build/chart
          if-no-files-found: error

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
          node-version: 24
      - run: npm ci
      - name: Build and test the binary and the wheels
        run: npm run test:install -- binary pip
      - name: Keep one copy of the client's wheel
        if: matrix.arch != 'x64'
        run: rm build/wheels/*-any.whl
      - uses: actions/upload-artifact@v6
        with:
          name: program-${{ matrix.arch }}
          path: |
            build/fastpaca-linux-${{ matrix.arch }}
            build/wheels
          if-no-files-found: error
      - name: Build and start the image
        run: |
          docker build --tag "fastpaca:$ARCH" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker run --detach --name store --read-only -p 127.0.0.1:4000:4000 "fastpaca:$ARCH"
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

  publish-npm:
    if: github.event_name == 'push'
    needs: [test, packages, platforms]
    strategy:
      fail-fast: false
      matrix:
        package: [fastpaca, fastpaca-client, fastpaca-cli]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/setup-node@v6
        with:
          node-version: 24
          registry-url: https://registry.npmjs.org
      - uses: actions/download-artifact@v7
        with:
          name: packages
          path: build
      - run: npm publish "./build/npm/$PACKAGE-${GITHUB_REF_NAME#v}.tgz" --access public
        env:
          PACKAGE: ${{ matrix.package }}
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}

  publish-pypi:
    if: github.event_name == 'push'
    needs: [test, packages, platforms]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: program-*
          merge-multiple: true
          path: build
      - name: Check the wheels
        run: |
          python3 -m venv build/venv
          build/venv/bin/pip install --quiet twine
          build/venv/bin/twine check --strict build/wheels/*
      - name: Upload the server, then the client that depends on it
        run: |
          build/venv/bin/twine upload --skip-existing build/wheels/fastpaca_server-*
          build/venv/bin/twine upload --skip-existing build/wheels/fastpaca-*
        env:
          TWINE_USERNAME: __token__
          TWINE_PASSWORD: ${{ secrets.PYPI_TOKEN }}

  publish-image:
    if: github.event_name == 'push'
    needs: [test, packages, platforms]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      packages: write
    env:
      TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: '{image-*,packages}'
          merge-multiple: true
          path: build
      - name: Push the image
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          tag=$image:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          for arch in x64 arm64; do
            docker load --input "build/image-$arch.tar"
            docker tag "fastpaca:$arch" "$tag-$arch"
            docker push "$tag-$arch"
          done
          docker buildx imagetools create --tag "$tag" --tag "$image:latest" "$tag"-{x64,arm64}
      - name: Push the chart
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm push build/chart/*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"

  publish-github:
    needs: [publish-npm, publish-pypi, publish-image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          pattern: '{program-*,packages}'
          merge-multiple: true
          path: build
      - name: Collect the files
        run: |
          mkdir build/release
          cp build/fastpaca-linux-{x64,arm64} build/npm/* build/wheels/* \
            deploy/systemd/fastpaca.service deploy/postgres/*.sql \
            fastpaca.example.env build/release
          cp build/chart/*.tgz "build/release/fastpaca-chart-${GITHUB_REF_NAME#v}.tgz"
          (cd build/release && sha256sum fastpaca* > SHA256SUMS)
      - name: Create the release
        run: |
          changes=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" build/release/* --verify-tag \
            --notes "Read the [changes]($changes) before you upgrade."
        env:
          GH_TOKEN: ${{ github.token }}
