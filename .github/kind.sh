#!/usr/bin/env bash
# The cluster of kind for `npm run test:kubernetes`: a control plane, five machines, and the images
# localhost/fastpaca:{current,previous,servers}. It needs Docker, kind, kubectl and SeaweedFS' weed.
set -euo pipefail
cd "$(dirname "$0")/.."
tests=test/deploy/kubernetes
images=localhost/fastpaca

up() {
  local context
  context=$(mktemp --directory)
  cp --dereference "$(command -v weed)" "$context"
  docker build --tag "$images:servers" --file "$tests/cluster/servers.Dockerfile" "$context"
  rm -r "$context"
  git archive "$(< "$tests/previous-commit")" | docker build --tag "$images:previous" -
  docker build --tag "$images:current" .

  kind create cluster --wait 5m --config - <<'END'
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes: [{role: control-plane}, {role: worker}, {role: worker}, {role: worker}, {role: worker}, {role: worker}]
END
  kubectl wait --for=condition=Ready --timeout=5m nodes --all
  kind load docker-image "$images":{current,previous,servers}

  # DNS caches the addresses of pods for 30 s, and runs on the machine that the test never loses.
  kubectl --namespace kube-system get configmap coredns --output yaml |
    sed -E '/^ *disable (success|denial) /d' | kubectl replace --filename -
  kubectl --namespace kube-system patch deployment coredns \
    --patch '{"spec":{"template":{"spec":{"nodeSelector":{"node-role.kubernetes.io/control-plane":""}}}}}'
  kubectl --namespace kube-system rollout status deployment/coredns --timeout=5m
}

case $#:${1-} in
  1:up) up ;;
  # The link goes first, so that no peer sees a connection close.
  2:cut) docker exec "$2" ip link set eth0 down && docker kill "$2" ;;
  2:revive) docker start "$2" ;;
  *) echo 'Usage: kind.sh up | cut MACHINE | revive MACHINE' >&2 && exit 2 ;;
esac
