#!/usr/bin/env bash
# The steps of a new user, from an empty home folder to a window. Prints their seconds.
# Arguments: the way in, the folder of downloads, a free port. scripts/install-check.sh runs this.
set -euo pipefail
way=$1 downloads=$2 port=$3
url=http://127.0.0.1:$port
repository=git+file://$downloads/repository.git
cd "$HOME"

fail() {
  echo "$way: $1" >&2
  exit 1
}

call() {
  curl --silent --fail --max-time 30 --noproxy '*' --header 'content-type: application/json' "$@"
}

# npx ends before the server, which still writes to the home folder.
stop_server() {
  kill -- "-$server" 2> /dev/null || return 0
  while kill -0 -- "-$server" 2> /dev/null; do sleep 0.1; done
}

tenths() {
  echo $((${EPOCHREALTIME/./} / 100000))
}

if [[ $way == binary || $way == pip ]]; then
  if command -v node; then fail 'Node is on the PATH'; fi
else
  echo '{"name":"app","version":"1.0.0","type":"module"}' > package.json
  git config --global safe.directory '*'
  # Only npm reads this setting from the environment.
  echo "registry=${npm_config_registry:?}" > .npmrc
fi

began=$(tenths)
case $way in
  npm | npm12 | git)
    source=("$downloads"/fastpaca-*.tgz)
    if [[ $way == git ]]; then source=("$repository"); fi
    npm install --loglevel=error --no-audit --no-fund --no-update-notifier "${source[@]}" > /dev/null
    fastpaca=(npx --no-install --no-update-notifier fastpaca)
    ;;
  pnpm)
    said=$(pnpm add --allow-build=classic-level "$downloads"/fastpaca-*.tgz 2>&1) || fail "$said"
    said=$(pnpm peers check 2>&1) || fail "$said"
    fastpaca=(pnpm exec fastpaca)
    ;;
  bun)
    # bun does not build a git URL, so the program has to name the way that works.
    bun add --silent "$repository"
    said=$(bun x fastpaca start 2>&1) && fail 'a git URL started'
    [[ $said == *'npm pack'* ]] || fail "$said"
    bun remove --silent fastpaca
    bun add --silent "$downloads"/fastpaca-*.tgz
    fastpaca=(bun x fastpaca)
    ;;
  binary)
    fastpaca=("$downloads"/fastpaca-linux-*)
    ;;
  pip)
    python3.15 -m venv venv
    client=("$downloads"/fastpaca-*.whl)
    # Both files are named, so that pip takes neither from an index.
    venv/bin/pip install --quiet "${client[0]}[server]" "$downloads"/fastpaca_server-*.whl
    fastpaca=(venv/bin/fastpaca)
    ;;
esac
installed=$(tenths)

# A process group of its own lets the signal reach the server behind npx.
set -m
"${fastpaca[@]}" start --port "$port" < /dev/null > log 2>&1 &
server=$!
set +m
trap stop_server EXIT
until call "$url/health/ready" > /dev/null; do
  kill -0 "$server" 2> /dev/null || fail "the server ended: $(< log)"
  sleep 0.1
done

case $way in
  npm | git | npm12 | pnpm | bun)
    window=$(node --input-type=module --eval "
      import { createClient } from 'fastpaca';
      const chat = createClient({ baseUrl: '$url' }).context('demo', { budget: 8000 });
      await chat.append({ role: 'user', content: 'Where is my order?' });
      console.log(JSON.stringify(await chat.window({ for: 'openai' })));")
    ;;
  binary)
    call "$url/v1/contexts/demo" --request PUT --data '{"token_budget":8000}' > /dev/null
    call "$url/v1/contexts/demo/messages" > /dev/null \
      --data '{"message":{"role":"user","parts":[{"type":"text","text":"Where is my order?"}]}}'
    window=$("${fastpaca[@]}" window demo --url "$url")
    ;;
  pip)
    window=$(venv/bin/python -c "
from fastpaca import Client
chat = Client('$url').context('demo', budget=8000)
chat.append({'role': 'user', 'content': 'Where is my order?'})
print(chat.window(for_='openai'))")
    ;;
esac
ended=$(tenths)

[[ $window == *'Where is my order?'* ]] || fail "the window lacks the message: $window"
[[ $(< log) == *":$port"* ]] || fail "the server did not print its address: $(< log)"
[[ -d data ]] || fail 'the server did not create ./data'
call "$url/console/main.ts" > /dev/null || fail 'the console is not served'
printf '%-6s %5.1f s to download and install, %4.1f s from start to window\n' \
  "$way" "$((installed - began))e-1" "$((ended - installed))e-1"
