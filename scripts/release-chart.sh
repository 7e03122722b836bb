#!/usr/bin/env bash
# Packs the Helm chart into build/chart, with IMAGE as its default image.
set -euo pipefail
image=${1:?Usage: scripts/release-chart.sh IMAGE}
cd "$(dirname "$0")/.."

chart=$(mktemp -d)
trap 'rm -rf "$chart"' EXIT
cp -R helm/. "$chart"
sed "s|^  repository: .*|  repository: $image|" helm/values.yaml > "$chart/values.yaml"
helm lint --strict "$chart"
helm package "$chart" --destination build/chart
