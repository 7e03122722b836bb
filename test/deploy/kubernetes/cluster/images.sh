#!/usr/bin/env bash
# Builds the images of cluster.sh into the folder $1, each only if its sources have changed. It needs
# a mount namespace of its own. It asks no image registry: the base images are made here, from
# Debian and the checkout's Node, under the names that the Dockerfile has.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
root=$(realpath "$here/../../../..")
previous=$(< "$here/../previous-commit")
mkdir -p "$1"/{store,tmp} /var/lib/containers && cd "$1"
mount --bind store /var/lib/containers
mount -t tmpfs tmpfs /run/lock
export TMPDIR=$PWD/tmp
debian=$(grep --only-matching --max-count=1 '\bdebian:[0-9][^ ]*' "$root/Dockerfile")
node=$(grep --only-matching --max-count=1 '\bnode:[0-9][^ ]*' "$root/Dockerfile")

buildah() { command buildah --runroot /run/lock/buildah --storage-driver overlay "$@"; }
build() {
  buildah build --format docker --pull-never --isolation chroot \
    --ulimit nofile=8192:8192 --ulimit nproc=8192:8192 "$@"
}
save() { rm -f "$1.tar" && buildah push --quiet "$2" "docker-archive:$1.tar:$2"; }

# Runs the function $1 in an empty folder `context`, unless it has run with the same sources $2.
cached() {
  local key
  key=$(echo "$2 $debian $node" | cat - "$here/images.sh" | sha256sum)
  [[ $(cat "$1.key" 2> /dev/null) != "$key" ]] || return 0
  echo "${SECONDS}s: building $1, see $PWD/$1.log"
  rm -rf context "$1.key" && mkdir context
  "$1" &> "$1.log"
  echo "$key" > "$1.key"
}

bases() {
  buildah rmi --all --force
  mmdebstrap --variant=minbase --dpkgopt='path-exclude=/usr/share/'{doc,info,locale,man}'/*' \
    trixie context/debian.tar
  printf 'FROM scratch\nADD debian.tar /\n' > context/Dockerfile
  build --tag "$debian" context

  cp -L "$(node --print process.execPath)" /etc/ssl/certs/ca-certificates.crt context/
  cp -rT "$(dirname "$(realpath "$(command -v npm)")")/.." context/npm
  # Only the build stage has these variables. Its short run of the server is in the host's network.
  cat > context/Dockerfile <<END
FROM $debian
RUN apt-get update && apt-get install --yes libatomic1
RUN ln -s ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm
COPY node /usr/local/bin/
COPY npm /usr/local/lib/node_modules/npm
COPY ca-certificates.crt /etc/
ENV NODE_EXTRA_CA_CERTS=/etc/ca-certificates.crt FASTPACA_HOST=127.0.0.1 PORT=22410
END
  build --tag "$node" context

  gcc -static -Os -o context/pause -x c - <<'END'
#include <signal.h>
#include <unistd.h>
int main(void) { signal(SIGTERM, _exit); for (;;) pause(); }
END
  printf 'FROM scratch\nCOPY pause /\nENTRYPOINT ["/pause"]\n' > context/Dockerfile
  build --tag localhost/pause:1 context
  save pause localhost/pause:1
}

# With --layers, a new build repeats only the changed steps, and machines store shared layers once.
fastpaca() {
  build --layers --tag "localhost/fastpaca:$1" "${@:2}"
  save "$1" "localhost/fastpaca:$1"
}

servers() {
  cp -L "$(command -v weed)" context/
  fastpaca servers --build-arg "BASE_IMAGE=$debian" --file "$here/servers.Dockerfile" context
}

previous() {
  git -C "$root" archive "$previous" | tar --extract --directory context
  # buildah 1.28 does not find a stage whose name comes from an ARG, as in this Dockerfile.
  fastpaca previous --build-arg "NODE_IMAGE=$node" --build-arg "BASE_IMAGE=$debian" context
}

current() {
  tar --extract --file sources --directory context
  fastpaca current context
}

# A store of containerd with all images. To import them on each machine would take two minutes.
unpacked() {
  local image
  rm -rf containerd
  cat > context/containerd.toml <<END
version = 2
root = "$PWD/containerd"
state = "/run/lock/containerd"
grpc.address = "/run/lock/containerd.sock"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
END
  timeout 600 containerd --config context/containerd.toml &
  for image in *.tar; do
    ctr --address /run/lock/containerd.sock --namespace k8s.io images import "$image"
  done
  kill $! && wait
}

# The files that .dockerignore admits, with changes that are not committed.
mapfile -t paths < <(sed -n 's/^!//p' "$root/.dockerignore")
git -C "$root" ls-files --cached --others --exclude-standard -- Dockerfile .dockerignore "${paths[@]}" |
  sort | tar --create --file sources --directory "$root" --mtime=@0 --ignore-failed-read --files-from -

cached bases ''
cached servers "$(cat "$here/servers.Dockerfile" "$(command -v weed)" | sha256sum)"
cached previous "$previous"
cached current "$(sha256sum sources)"
cached unpacked "$(cat {bases,servers,previous,current}.key)"
