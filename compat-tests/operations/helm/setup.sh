#!/bin/bash
# setup.sh : Kubernetes' control plane, Helm and SeaweedFS
set -eu
room=$OTTLA_CACHE/helm-$HELM-$KUBERNETES-$ETCD-$SEAWEEDFS
[ -f "$room/complete" ] && exit 0
command -v micromamba || { echo "install micromamba, which fetches Kubernetes and Helm" >&2; exit 1; }
micromamba create --yes --quiet --prefix "$room" --override-channels --channel conda-forge \
  "kubernetes-helm=$HELM" kubernetes-{server,client}="$KUBERNETES" "etcd=$ETCD" "seaweedfs=$SEAWEEDFS"
touch "$room/complete"
