#!/usr/bin/env bash
# Builds package, binary and wheels, and takes each way in from nothing to a window. Then runs a
# selection of end-to-end tests against the installed package and the binary. Linux only.
#
#   npm run test:install [-- npm git binary pip]
#
# Each way has an empty home folder and environment. Under root it also runs as `nobody`, with the
# checkout hidden.
set -euo pipefail
cd "$(dirname "$0")/.."

END_TO_END=(test/{admin/start,install/on-demand,storage/memory}.long.ts)
SYSTEM_PATH=/usr/local/bin:/usr/bin:/bin
NOBODY=65534

: "${npm_execpath:?run this as npm run test:install}"
(($# > 0)) || set -- npm git binary pip
for way; do
  if [[ ! $way =~ ^(npm|git|binary|pip)$ ]]; then
    echo "Unknown way in: $way. Choose from npm, git, binary and pip." >&2
    exit 2
  fi
done

work=$(mktemp -d)
trap 'chmod -R u+w "$work"; rm -rf "$work"' EXIT
downloads=$work/downloads
binary=fastpaca-linux-$(node --print process.arch)
mkdir -p "$downloads" "$work/bin" "$work/node/bin"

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
  if [[ $* == *npm* ]]; then npm pack --pack-destination "$downloads"; fi
  if [[ $* == *git* ]]; then
    # A new repository has the uncommitted changes too.
    local git=(git --git-dir "$downloads/repository.git" --work-tree .)
    git init --quiet --bare --initial-branch main "$downloads/repository.git"
    "${git[@]}" add --all
    "${git[@]}" -c user.name=test -c user.email=test@example.com commit --no-gpg-sign -qm test
  fi
  cp test/install/first-window.sh "$downloads"
  for name in bash curl python3 sleep; do
    ln -s "$(PATH=$SYSTEM_PATH:$PATH command -v "$name")" "$work/bin"
  done
  # Copies, because `nobody` can read neither the checkout nor root's home folder.
  cp "$(node --print process.execPath)" "$work/node/bin/node"
  cp -RL "${npm_execpath%/bin/*}" "$work/node/npm"
  for name in npm npx; do ln -s "../npm/bin/$name-cli.js" "$work/node/bin/$name"; done
  chmod -R a+rX "$work"
  chmod -R a-w "$downloads"
}

first_window() {
  local way=$1 home="$work/$1 user" path=$work/bin isolate=() port
  if [[ $way == npm || $way == git ]]; then path=$work/node/bin:$SYSTEM_PATH; fi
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
  echo "End-to-end tests of the $1:"
  TEST_PROGRAM=$2 node --test --test-concurrency=2 --test-timeout=600000 \
    --test-reporter=./test/support/reporter.ts "${END_TO_END[@]}"
}

prepare_downloads "$@"
echo "Built in $SECONDS s"
for way; do first_window "$way"; done
if [[ $* == *npm* ]]; then end_to_end package "$work/npm user/node_modules/.bin/fastpaca"; fi
if [[ $* == *binary* ]]; then end_to_end binary "$downloads/$binary"; fi
