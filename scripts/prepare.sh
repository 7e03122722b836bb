#!/bin/sh
# npm's hook `prepare`. Builds dist/ for `npm pack`, and for an install from a git URL or a folder.
set -eu

# npm also calls the hook for `npm ci` and `npx` in a checkout, which runs from its sources.
case ${npm_command-} in ci | exec) exit ;; esac

# An install without the devDependencies has no bundler.
[ -d node_modules/rolldown ] || exit 0

node cli/check-node.js
npm run --silent build
