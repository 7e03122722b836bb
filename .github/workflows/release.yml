# Tests and builds everything, and publishes it for a tag vX.Y.Z. A manual run publishes nothing.
# Each destination has its own job, which can be run again. There are no tokens: npm and PyPI must
# list release.yml and the environment `release` as the trusted publisher of each package.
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

  soak:
    uses: ./.github/workflows/soak.yml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Check the tag
        if: github.event_name == 'push'
        run: |
          version=$(node --print "require('./package.json').version")
          if [[ $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but package.json has $version"
            exit 1
          fi
      - run: npm ci
      - name: Pack the npm packages
        run: |
          # npm accepts the provenance only from the repository that the manifest names.
          npm pkg set --workspaces --include-workspace-root repository.type=git \
            "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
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

  publish-npm:
    if: github.event_name == 'push'
    needs: [test, soak, packages]
    strategy:
      fail-fast: false
      matrix:
        package: [fastpaca, fastpaca-client, fastpaca-cli]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@v7
        with:
          name: packages
          path: build
      - run: npm publish "./build/npm/$PACKAGE-${GITHUB_REF_NAME#v}.tgz" --access public
        env:
          PACKAGE: ${{ matrix.package }}

  publish-pypi:
    if: github.event_name == 'push'
    needs: [test, soak, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: program-*
          merge-multiple: true
          path: build
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: build/wheels
          skip-existing: true

  publish-image:
    if: github.event_name == 'push'
    needs: [test, soak, packages]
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
          cp build/fastpaca-linux-{x64,arm64}{,.cdx.json} build/npm/* build/wheels/* \
            deploy/systemd/* deploy/fastpaca-off-site deploy/postgres/*.sql \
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
