#!/usr/bin/env bash
# Builds package, binary and wheels, and takes each way in from nothing to a window. Then runs a
# selection of end-to-end tests against the installed package and the binary. Linux only.
#
#   npm run test:install [-- npm git npm12 pnpm bun binary pip]
#
# Each way has an empty home folder and environment. Under root it also runs as `nobody`, with the
# checkout hidden.
set -euo pipefail
cd "$(dirname "$0")/.."

END_TO_END=(test/{admin/start,install/on-demand}.long.ts)
MANAGERS=(npm@12.2.3 pnpm@12.31.0 bun@1.5.0)
SYSTEM_PATH=/usr/local/bin:/usr/bin:/bin
NOBODY=65534

(($# > 0)) || set -- git npm npm12 pnpm bun binary pip
for way; do
  if [[ ! $way =~ ^(npm|git|npm12|pnpm|bun|binary|pip)$ ]]; then
    echo "Unknown way in: $way. Choose from npm, git, npm12, pnpm, bun, binary and pip." >&2
    exit 2
  fi
done

work=$(mktemp -d)
trap 'wait; chmod -R u+w "$work"; rm -rf "$work"' EXIT
downloads=$work/downloads
binary=fastpaca-linux-$(node --print process.arch)
mkdir -p "$downloads" "$work/bin"

# Settings that the registries need are the only ones passed on.
registries=("npm_config_registry=$(npm config get registry)")
for name in NODE_EXTRA_CA_CERTS SSL_CERT_FILE PIP_CERT PIP_INDEX_URL HTTPS_PROXY https_proxy; do
  if [[ -v $name ]]; then registries+=("$name=${!name}"); fi
done

prepare_downloads() {
  if [[ $* == *pip* ]]; then
    npm run --silent build:wheel
    cp build/wheels/* "$downloads"
  elif [[ $* == *binary* ]]; then
    npm run --silent build:binary
  fi
  if [[ $* == *binary* ]]; then cp "build/$binary" "$downloads"; fi
  if [[ $* =~ npm|bun ]]; then npm pack --pack-destination "$downloads"; fi
  if [[ $* =~ npm12|pnpm|bun ]]; then
    echo '{"allowScripts":{"bun":true,"pnpm":true}}' > "$work/package.json"
    npm install --prefix "$work" --prefer-offline --no-audit --silent "${MANAGERS[@]}"
  fi
  if [[ $* =~ git|bun ]]; then
    # A new repository has the uncommitted changes too.
    local git=(git --git-dir "$downloads/repository.git" --work-tree .)
    git init --quiet --bare --initial-branch main "$downloads/repository.git"
    "${git[@]}" add --all
    "${git[@]}" -c user.name=test -c user.email=test@example.com commit --no-gpg-sign -qm test
    # Else each clone would compress all files again, and search them for deltas.
    "${git[@]}" repack -adq --window=0
  fi
  cp test/install/first-window.sh "$downloads"
  for name in bash curl python3.15 sleep; do
    ln -s "$(PATH=$SYSTEM_PATH:$PATH command -v "$name")" "$work/bin"
  done
  chmod -R a+rX "$work"
  chmod -R a-w "$downloads"
}

first_window() {
  local way=$1 home="$work/$1 user" path=$work/bin isolate=() port
  if [[ ! $way =~ binary|pip ]]; then path=$(dirname "$(command -v node)"):$SYSTEM_PATH; fi
  if [[ $way =~ npm12|pnpm|bun ]]; then path=$work/node_modules/.bin:$path; fi
  port=$(node --eval "import('./test/support/ports.ts').then(async ({ freePort }) =>
    console.log(String(await freePort())))")
  mkdir -p "$home/tmp"
  if ((EUID == 0)); then
    chown -R "$NOBODY:$NOBODY" "$home"
    # shellcheck disable=SC2016 # The inner shell expands these.
    isolate=(unshare --mount sh -c 'mount -t tmpfs tmpfs "$PWD" && cd / && exec "$@"' sh
      setpriv --reuid "$NOBODY" --regid "$NOBODY" --clear-groups)
  fi
  timeout --verbose --foreground 600 "${isolate[@]}" \
    env -i HOME="$home" TMPDIR="$home/tmp" PATH="$path" "${registries[@]}" \
    "$downloads/first-window.sh" "$way" "$downloads" "$port"
}

end_to_end() {
  local files=("test/install/$1.ts" "${END_TO_END[@]}")
  # node --test ignores a missing file.
  ls "${files[@]}" > /dev/null
  echo "End-to-end tests of the $1:"
  TEST_PROGRAM=$2 node --test --test-concurrency=2 --test-timeout=600000 \
    --test-reporter=./test/support/reporter.ts "${files[@]}"
}

prepare_downloads "$@"
echo "Built in $SECONDS s"
# The git way builds the package, which takes as long as all others together.
git_way=
for way; do
  if [[ $way == git ]]; then
    first_window git &
    git_way=$!
  else
    first_window "$way"
  fi
done
if [[ -n $git_way ]]; then wait "$git_way"; fi
if [[ " $* " == *' npm '* ]]; then end_to_end package "$work/npm user/node_modules/.bin/fastpaca"; fi
if [[ $* == *binary* ]]; then end_to_end binary "$downloads/$binary"; fi
