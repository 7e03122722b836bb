#!/usr/bin/env bash
# A Kubernetes of five machines without Docker, in namespaces and cgroups of its own. It needs root,
# cgroup v1, `npm ci` and `test/tools/install.sh kubernetes`.
set -euo pipefail
usage='Usage: cluster.sh up | down | run COMMAND... | cut MACHINE | revive MACHINE

  up, down      start the cluster with the images of images.sh; end it and delete its data
  run           run a command in its network, with its kubectl, helm and the variables of the test
  cut, revive   lose a machine such as node-2 without a last packet; start it again on its disk

TEST_KUBE_DIR (/var/tmp/fastpaca-kubernetes) keeps its data and the images. It holds sockets, so
keep the path short. The machines hide /run, /var/lib and /var/log.'
self=$(realpath "$0")
here=$(dirname "$self")
work=$(realpath --canonicalize-missing "${TEST_KUBE_DIR:-/var/tmp/fastpaca-kubernetes}")
tools=/opt/fastpaca-test-tools/kubernetes/bin
export STATE=$work/cluster MACHINES=5 PATH=$tools:$PATH KUBECONFIG=$work/cluster/kubeconfig

fail() { echo "cluster.sh: $1" >&2 && exit 1; }

await() {
  timeout 180 bash -c 'until "$@"; do sleep 1; done' await "$@" &> /dev/null ||
    fail "timed out on '$*'. See $STATE/log."
}

up() {
  local machine
  [[ -d /sys/fs/cgroup/memory ]] || fail 'this needs cgroup v1. Use kind, as .github/kind.sh does.'
  [[ -x $tools/kubelet ]] || fail 'kubelet is missing: run test/tools/install.sh kubernetes'
  [[ ! -e $STATE ]] || fail "a cluster exists in $STATE: run $self down"
  unshare --mount "$here/images.sh" "$work/images" || fail "a build failed. See its log in $work/images."

  echo "${SECONDS}s: starting the machines"
  mkdir -p "$STATE/log"
  for machine in $(seq --format node-%g "$MACHINES"); do
    # Machines share the files of images, but not containerd's databases.
    mkdir -p "$STATE/$machine/lib"
    cp --archive --link "$work/images/containerd" "$STATE/$machine/lib/"
    (cd "$work/images" &&
      cp --parents --remove-destination containerd/*/*.db "$STATE/$machine/lib/")
  done
  while IFS=: read -r _ name path; do
    name=${name#name=}
    echo "/sys/fs/cgroup/${name:-unified}${path%/}/kube-$$"
  done < /proc/self/cgroup > "$STATE/cgroups"
  setsid "$here/machines.sh" start < /dev/null &> "$STATE/log/machines" &
  for machine in $(seq --format node-%g "$MACHINES"); do
    await "$self" run kubectl wait --for=condition=Ready "node/$machine"
  done
  volumes | "$self" run kubectl create --filename - > /dev/null
  echo "${SECONDS}s: ready. Try: $self run kubectl get nodes"
}

# Local volumes. They are never reused, have no size limit, and cannot grow.
volumes() {
  local machine disk
  echo '---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner,
  volumeBindingMode: WaitForFirstConsumer,
  metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}'
  for machine in $(seq --format node-%g "$MACHINES"); do
    for disk in {1..20}; do
      # As on a new ext4 volume.
      install --directory --mode=700 "$STATE/$machine/lib/disks/$disk/lost+found"
      echo "---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: $machine-disk-$disk}, spec: {
  storageClassName: local, capacity: {storage: 50Gi}, accessModes: [ReadWriteOnce],
  local: {path: /var/lib/disks/$disk}, nodeAffinity: {required: {nodeSelectorTerms: [
    {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$machine]}]}]}}}}"
    done
  done
}

# Kills the processes of the cluster's cgroups, or of their child $1. Mounts, addresses and firewall
# rules vanish with the last process of their namespaces.
kill_cgroups() {
  local dir
  while read -r dir; do
    dir+=${1:+/$1}
    for _ in {1..300}; do
      [[ -d $dir ]] || break
      find "$dir" -name cgroup.procs -print0 | xargs --null cat 2> /dev/null |
        xargs --no-run-if-empty kill -KILL 2> /dev/null || true
      find "$dir" -depth -type d -delete 2> /dev/null || sleep 0.2
    done
    [[ ! -d $dir ]] || fail "processes remain in $dir"
  done < "$STATE/cgroups"
}

case $#:${1-} in
  1:up) up ;;
  1:down)
    [[ ! -e $STATE/cgroups ]] || kill_cgroups ''
    rm -rf --one-file-system "$STATE"
    ;;
  *:run)
    [[ -s $STATE/pid ]] || fail "no cluster runs in $STATE: run $self up"
    exec nsenter --net="/proc/$(< "$STATE/pid")/ns/net" env \
      KUBECACHEDIR="$STATE/cache" HELM_CACHE_HOME="$STATE/cache" TEST_KUBE_MACHINE="$self" \
      TEST_KUBE_IMAGES=localhost/fastpaca "${@:2}"
    ;;
  2:cut)
    "$self" run ip link set "$2" down
    touch "$STATE/$2/off"
    kill_cgroups "$2"
    ;;
  2:revive) rm "$STATE/$2/off" ;;
  *) echo "$usage" >&2 && exit 2 ;;
esac
