#!/bin/bash
# setup.sh : Helm, a client, Kubernetes and SeaweedFS
set -eu
"$COMPAT_TESTS/operations/helm/rendering/setup.sh"
"$SUPPORT/python/setup.sh"
room=$OTTLA_CACHE/kubernetes-$KUBERNETES-$ETCD-$SEAWEEDFS
[ -f "$room/complete" ] && exit 0
micromamba create --yes --quiet --prefix "$room" --override-channels --channel conda-forge \
  kubernetes-{server,node,client}="$KUBERNETES" "etcd=$ETCD" "seaweedfs=$SEAWEEDFS"
touch "$room/complete"
