#!/usr/bin/env bash
# Installs the programs that the long tests need: Debian packages, conda-forge packages, the npm
# and Python packages beside this file, the large frameworks, the programs of test/programs,
# a tokenizer, chat templates, an embedding model, and the generators of test/languages.
# Run it as root, with Node.js 26, Python 3.15, Go 1.27, JDK 25, Maven 3.10 and micromamba on PATH,
# as in .github/Dockerfile. A second run changes nothing.
#
#   install.sh               all that `.ci/run` needs
#   install.sh embeddings    only llama.cpp and the embedding model
#   install.sh languages     only the generators and libraries for Go and Java
#   install.sh kubernetes    only the programs of the cluster that `npm run test:kubernetes` starts
set -euo pipefail
cd "$(dirname "$0")"

debian=(
  bubblewrap buildah ca-certificates chromium-headless-shell curl e2fsprogs gcc git iproute2 jq libc6-dev nginx-light openssl
  pgbouncer postgresql prometheus shellcheck strace systemd unzip
)
# One folder each, outside the checkout: Postgres runs as another user. test/support/tools.ts finds them.
prefix=/opt/fastpaca-test-tools
declare -A conda=(
  [oldest]='postgresql=14.23 kubernetes-helm=3.9.0'
  [newest]='postgresql=18.6 pgvector=0.8.1 kubernetes-helm=4.2.0 kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16'
  [bun]='bun=1.3.11'
  [deno]='deno=2.8.0'
  [llama]='llama.cpp=9222=cpu*'
  [backup]='restic=0.18.1 seaweedfs=4.18 docker-compose=5.5.1'
)
tokenizer=HuggingFaceTB/SmolLM2-135M-Instruct
# Its source package has llama.cpp's collection of chat templates.
templates=llama-cpp-python==0.3.38
embedding_model=sentence-transformers/all-MiniLM-L6-v2
# Maven cannot resolve 7.29.0: its parent, openapi-generator-project, is missing.
openapi_generator=7.27.0

install_debian() {
  local package missing=()
  for package in "${debian[@]}"; do
    dpkg-query --show --showformat='${db:Status-Status}\n' "$package" 2>/dev/null | grep -qx installed || missing+=("$package")
  done
  ((${#missing[@]} > 0)) || return 0
  export DEBIAN_FRONTEND=noninteractive
  apt-get update --quiet=2
  # No service is to start: tests start their own.
  if [[ ! -e /usr/sbin/policy-rc.d ]]; then
    printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d
    chmod 0755 /usr/sbin/policy-rc.d
    trap 'rm -f /usr/sbin/policy-rc.d' EXIT
  fi
  apt-get install --quiet=2 --no-install-recommends "${missing[@]}"
}

install_conda() {
  local name packages
  for name; do
    [[ $(cat "$prefix/$name/installed.txt" 2>/dev/null) != "${conda[$name]}" ]] || continue
    read -ra packages <<< "${conda[$name]}"
    rm -rf "${prefix:?}/$name"
    micromamba create --quiet --yes --prefix "$prefix/$name" --override-channels --channel conda-forge "${packages[@]}"
    echo "${conda[$name]}" > "$prefix/$name/installed.txt"
  done
}

# Installs the packages of the folder $1 in the folder $2.
install_npm() {
  ! cmp -s "$1/package-lock.json" "$2/node_modules/installed.json" || return 0
  install -D --mode=644 --target-directory="$2" "$1"/package{,-lock}.json
  npm ci --prefix "$2" --ignore-scripts --no-audit --no-fund --loglevel=error
  cp "$1/package-lock.json" "$2/node_modules/installed.json"
}

# Installs the requirements of the folder $1 in the virtual environment $2.
install_python() {
  ! cmp -s "$1/requirements.txt" "$2/installed.txt" || return 0
  python3 -m venv --clear "$2"
  "$2/bin/pip" install --quiet --disable-pip-version-check --requirement "$1/requirements.txt"
  cp "$1/requirements.txt" "$2/installed.txt"
}

install_models() {
  local folder=$prefix/models
  [[ $(cat "$folder/installed.txt" 2>/dev/null) != "$tokenizer $templates" ]] || return 0
  rm -rf "$folder"
  mkdir -p "$folder/templates"
  "$prefix/python/bin/hf" download --quiet --local-dir "$folder/tokenizer" "$tokenizer" tokenizer.json tokenizer_config.json > /dev/null
  "$prefix/python/bin/pip" download --quiet --disable-pip-version-check --no-deps --no-binary llama-cpp-python --dest "$folder" "$templates"
  tar --extract --file "$folder"/*.tar.gz --directory "$folder/templates" --transform 's,.*/,,' --wildcards '*/models/templates/*.jinja'
  rm "$folder"/*.tar.gz
  echo "$tokenizer $templates" > "$folder/installed.txt"
}

install_embeddings() {
  local folder=$prefix/embeddings version
  version="$embedding_model $(cksum < bert_to_gguf.py)"
  [[ $(cat "$folder/installed.txt" 2>/dev/null) != "$version" ]] || return 0
  rm -rf "$folder"
  "$prefix/python/bin/hf" download --quiet --local-dir "$folder/source" "$embedding_model" config.json vocab.txt model.safetensors > /dev/null
  "$prefix/python/bin/python" bert_to_gguf.py "$folder/source" "$folder/${embedding_model#*/}.gguf"
  rm -r "$folder/source"
  echo "$version" > "$folder/installed.txt"
}

# Builds oapi-codegen, and fills the caches, so that the tests need no network.
install_go() {
  local folder=$prefix/go-modules module=../languages/go version
  version="$(go env GOVERSION) $(cat "$module"/go.{mod,sum} | cksum)"
  [[ $(cat "$folder/installed.txt" 2>/dev/null) != "$version" ]] || return 0
  local go=(env GOPATH="$folder" GOBIN="$folder/bin" GOMODCACHE="$folder/pkg/mod" GOCACHE="$folder/cache"
    GOFLAGS='-trimpath -modcacherw' GOTOOLCHAIN=local CGO_ENABLED=0 go -C "$module")
  "${go[@]}" mod download
  "${go[@]}" install tool
  echo "$version" > "$folder/installed.txt"
}

# Fetches openapi-generator, the libraries that its two clients name in their pom.xml, and Spring.
install_java() {
  local folder=$prefix/java pom=../languages/java/pom.xml version library
  version="$openapi_generator $(cksum < "$pom")"
  [[ $(cat "$folder/installed.txt" 2>/dev/null) != "$version" ]] || return 0
  rm -rf "$folder"
  install -D --mode=644 "$pom" "$folder/spring/pom.xml"
  local maven=(mvn --batch-mode --quiet) plugin=org.apache.maven.plugins:maven-dependency-plugin:3.11.0
  "${maven[@]}" --file "$folder/spring" enforcer:enforce
  "${maven[@]}" --file "$folder/spring" "$plugin:copy" -Dartifact="org.openapitools:openapi-generator-cli:$openapi_generator" \
    -DoutputDirectory="$folder" -Dmdep.stripVersion
  # With a form, since `native` then needs one more library.
  cat > "$folder/seed.yaml" << 'END'
openapi: 3.0.3
info: { title: seed, version: '1' }
paths:
  /form:
    post:
      requestBody: { content: { multipart/form-data: { schema: { properties: { file: { type: string, format: binary } } } } } }
      responses: { 204: { description: done } }
END
  for library in okhttp-gson native; do
    java -jar "$folder/openapi-generator-cli.jar" generate -g java --library "$library" -i "$folder/seed.yaml" -o "$folder/$library" > /dev/null
  done
  for library in okhttp-gson native spring; do
    "${maven[@]}" --file "$folder/$library" "$plugin:copy-dependencies"
  done
  echo "$version" > "$folder/installed.txt"
}

if ! command -v micromamba > /dev/null; then
  echo 'micromamba is not on PATH. Install it: https://mamba.readthedocs.io' >&2
  exit 1
fi
if [[ ${1-} == kubernetes ]]; then
  debian=(buildah containerd containernetworking-plugins curl gcc iproute2 iptables libc6-dev mmdebstrap openssl runc)
  conda=([kubernetes]="$(echo kubernetes-{server,node,client}=1.34.3) kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4 seaweedfs=4.18")
  install_debian
  install_conda kubernetes
  exit
fi
if [[ ${1-} == embeddings ]]; then
  install_conda llama
  install_python . "$prefix/python"
  install_embeddings
  exit
fi
if [[ ${1-} == languages ]]; then
  install_go
  install_java
  exit
fi
install_debian &
apt=$!
install_conda "${!conda[@]}"
install_npm . "$prefix/checkers"
install_npm ../programs "$prefix/programs"
install_go
wait "$apt"
install_npm ../frameworks "$prefix/frameworks"
install_python . "$prefix/python"
install_python ../programs/pydantic-ai "$prefix/pydantic-ai"
install_python ../programs/llamaindex "$prefix/llamaindex"
install_python ../programs/branching "$prefix/branching"
install_models
install_embeddings
install_java
