#!/bin/bash
# run.sh BINARY|ARCHIVE.tar [PATTERN] : the chart and the plain manifest under a real kubelet
# run.sh BINARY|ARCHIVE.tar -- COMMAND... : runs a command, such as bash, in that Kubernetes in place of the tests
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
[ -f "${1:-}" ] || { echo "the first argument is the path of Ottla's binary or of its image's archive" >&2; exit 2; }
ensure_work
image=$1
if [[ $image != *.tar ]]; then
  image=$WORK/image.tar
  "$REPOSITORY/deploy/image/build" --binary "$1" --tag ottla:latest --output "$image" >&2
fi
helm=$OTTLA_CACHE/helm-$HELM-$PYYAML
export PATH=$helm/bin:$OTTLA_CACHE/kubernetes-$KUBERNETES-$ETCD-$SEAWEEDFS/bin:$PATH:/usr/sbin:/sbin
[ "${2:-}" != -- ] || exec "$here/cluster" "$WORK/cluster" "$image" "${@:3}"
exec "$here/cluster" "$WORK/cluster" "$image" env REPOSITORY="$REPOSITORY" WORK="$WORK" OLD_CHART="$helm/0.4.0" \
  PATIENCE_SECONDS="${PATIENCE_SECONDS:-300}" PYTHONPATH="$here/../rendering:$SUPPORT/python" \
  "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" -Bu "$here/suite.py" "${@:2}"
