#!/usr/bin/env bash
# The processes of cluster.sh: a control plane, and machines with containerd, kubelet and kube-proxy.
# The control plane is 10.200.0.1; machine N is 10.200.0.1N, and its pods are 10.244.N.0/24.
# Nothing outside is reachable. NetworkPolicies are not enforced, and kubelets ask for no credential.
set -euo pipefail
api=10.200.0.1

# Moves this process into the cluster's cgroups, or into the child $1 of them.
join() {
  local dir
  while read -r dir; do
    dir+=${1:+/$1}
    mkdir "$dir"
    if [[ -e $dir/cpuset.cpus ]]; then
      cat "$dir/../cpuset.cpus" > "$dir/cpuset.cpus"
      cat "$dir/../cpuset.mems" > "$dir/cpuset.mems"
    fi
    # By default, all machines together would get as much CPU as one busy process of the host.
    if [[ $# == 0 && -e $dir/cpu.shares ]]; then echo $((MACHINES * 4096)) > "$dir/cpu.shares"; fi
    echo 0 > "$dir/cgroup.procs"
  done < "$STATE/cgroups"
}

start() {
  join
  echo $$ > "$STATE/pid"
  exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" control
}

control() {
  cd "$STATE"
  mount -t tmpfs tmpfs /run
  ip link set lo up
  ip link add lan up address 02:00:00:00:00:01 type bridge
  ip address add "$api"/24 dev lan
  openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=kubernetes -addext "subjectAltName=IP:$api" -keyout key.pem -out cert.pem
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" > tokens.csv
  cat > "$KUBECONFIG" <<END
apiVersion: v1
kind: Config
clusters: [{name: local, cluster: {server: "https://$api:6443", certificate-authority: "$STATE/cert.pem"}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: local, context: {cluster: local, user: admin}}]
current-context: local
END
  # Pods get new addresses, and many clusters cache the old ones this long.
  cat > Corefile <<END
cluster.local:53 {
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG local
    ttl 30
  }
  cache 30
}
END
  etcd --data-dir /run/etcd &> log/etcd &
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$api" --service-cluster-ip-range 10.96.0.0/16 \
    --tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --authorization-mode RBAC \
    --service-account-issuer local --service-account-key-file key.pem --service-account-signing-key-file key.pem \
    --kubelet-preferred-address-types InternalIP &> log/apiserver &
  until kubectl --cache-dir cache get --raw /readyz; do sleep 1; done
  kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --root-ca-file cert.pem \
    --service-account-private-key-file key.pem --flex-volume-plugin-dir /run/flex &> log/controller-manager &
  kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 &> log/scheduler &
  coredns -conf Corefile &> log/coredns &
  for i in $(seq "$MACHINES"); do
    power "$i" &>> "log/node-$i" &
    ip route add "10.244.$i.0/24" via "10.200.0.1$i"
  done
  wait
}

# Boots a machine, and again after each cut once its file `off` is gone.
power() {
  local name=node-$1
  while :; do
    ip netns add "$name"
    ip link add "$name" up master lan type veth peer name eth0 address "02:00:00:00:00:1$1" netns "$name"
    (join "$name" && exec ip netns exec "$name" \
      unshare --cgroup --mount --uts --ipc --pid --fork --mount-proc "$0" machine "$1") || true
    ip link delete "$name"
    ip netns delete "$name"
    sleep 1
    while [[ -e $name/off ]]; do sleep 1; done
  done
}

machine() {
  local name=node-$1 dir=$STATE/node-$1 other setting controller
  mkdir -p "$dir"/{lib,log,cni} && cd "$dir"
  hostname "$name"
  mount --bind lib /var/lib
  mount --bind log /var/log
  mount -t tmpfs tmpfs /run
  # This machine sees only its own cgroups.
  mount -t tmpfs tmpfs /sys/fs/cgroup
  cut -d: -f2 /proc/self/cgroup | grep . | while read -r controller; do
    mkdir "/sys/fs/cgroup/${controller#name=}"
    mount -t cgroup -o "${controller/#name=/none,name=}" cgroup "/sys/fs/cgroup/${controller#name=}"
  done
  # The kubelet would set these for the whole host. It gets files with the values that it wants.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" > "/run/${setting//\//.}"
    mount --bind "/run/${setting//\//.}" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /

  ip link set lo up
  ip link set eth0 up
  ip address add "10.200.0.1$1/24" dev eth0
  ip route add default via "$api"
  for other in $(seq "$MACHINES"); do
    ((other != $1)) || continue
    ip route add "10.244.$other.0/24" via "10.200.0.1$other"
    # As in a cloud, packets to a lost machine vanish. With ARP, the sender would get an error.
    ip neighbour add "10.200.0.1$other" lladdr "02:00:00:00:00:1$other" dev eth0 nud permanent
  done
  echo 1 > /proc/sys/net/ipv4/ip_forward
  cat > cni/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
  cat > containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
grpc.address = "$dir/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$dir/cni" }
END
  cat > kubelet.yml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$dir/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDomain: cluster.local
clusterDNS: [$api]
resolvConf: ""
protectKernelDefaults: true
failSwapOn: false
oomScoreAdj: 0
volumePluginDir: /run/flex
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
END
  rm -f containerd.sock
  containerd --config containerd.toml &>> "$STATE/log/$name-containerd" &
  until [[ -S containerd.sock ]]; do sleep 0.2; done
  kubelet --config kubelet.yml --kubeconfig "$KUBECONFIG" --node-ip "10.200.0.1$1" \
    --node-labels "topology.kubernetes.io/zone=zone-$1" &>> "$STATE/log/$name-kubelet" &
  # The size of the conntrack table belongs to the host.
  kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/16 --conntrack-max-per-core 0 --oom-score-adj 0 &>> "$STATE/log/$name-proxy" &
  wait
}

"$@"
