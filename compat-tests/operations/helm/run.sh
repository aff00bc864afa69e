#!/bin/bash
# run.sh BINARY|ARCHIVE.tar [PATTERN] : the Helm chart on a real control plane, with its pods as containers
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
export PATH=$OTTLA_CACHE/helm-$HELM-$KUBERNETES-$ETCD-$SEAWEEDFS/bin:$PATH PATIENCE_SECONDS=${PATIENCE_SECONDS:-240}
exec "$here/../containers/launch" "$here/suite.py" "$@"
