#!/usr/bin/env bash
# Tests Pydantic AI, the Claude Agent SDK and ADK: test-frameworks.sh, or test-frameworks.sh test_guide for one file.
# Apart from test.sh, as the frameworks are slow to install. They go into .venv-frameworks here.
set -euo pipefail
cd "$(dirname "$0")"
venv=.venv-frameworks
if ! cmp -s requirements-frameworks.txt $venv/installed.txt; then
  python3 -m venv --clear $venv
  echo '*' > $venv/.gitignore
  $venv/bin/pip install --quiet --disable-pip-version-check --no-compile -r requirements-frameworks.txt -e .
  cp requirements-frameworks.txt $venv/installed.txt
fi
[ $# -gt 0 ] || set -- $(basename -s .py tests/frameworks/test_*.py)
$venv/bin/python tests/run.py "${@/#/frameworks.}"
