#!/usr/bin/env bash
# Builds the binary, then replaces build/wheels with the wheels of the Python client and the server.
set -euo pipefail
cd "$(dirname "$0")/.."

case "$*" in
  '') arch=$(node --print process.arch) ;;
  '--arch x64' | '--arch arm64') arch=$2 ;;
  *)
    echo "Unknown arguments: $*. Usage: npm run build:wheel [-- --arch x64|arm64]" >&2
    exit 2
    ;;
esac
if ! python3 -m pip --version > /dev/null; then
  echo 'The wheels are built by pip. Install it, or activate a virtual environment with it.' >&2
  exit 1
fi

npm run --silent build:binary -- --arch "$arch"
# setuptools would pack modules that an earlier build left behind.
rm -rf build/wheels sdk/python/build
WHEEL_ARCH=$arch python3 -m pip wheel --quiet --disable-pip-version-check --no-deps \
  --wheel-dir build/wheels ./sdk/python ./sdk/python/server
ls build/wheels/*
