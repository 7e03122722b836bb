#!/usr/bin/env bash
# Checks format and types, and runs the tests of the Python client: test.sh, or one file as test.sh test_client or
# test.sh frameworks.test_guide.
# Needs python3 >= 3.15, node and `npm ci`. Packages are installed into .venv here; --install does only that.
set -euo pipefail
cd "$(dirname "$0")"
if ! cmp -s requirements.txt .venv/installed.txt; then
  python3 -m venv --clear .venv
  .venv/bin/pip install --quiet --disable-pip-version-check --no-compile -r requirements.txt -e .
  cp requirements.txt .venv/installed.txt
fi
if [[ ${1:-} == --install ]]; then exit; fi
# pip compiles nothing, so the first import must keep its bytecode for the many later processes.
unset PYTHONDONTWRITEBYTECODE
status=0
.venv/bin/ruff check --quiet || status=1
.venv/bin/ruff format --check --quiet || status=1
.venv/bin/mypy || status=1
.venv/bin/python tests/run.py "$@" && exit "$status"
