#!/bin/bash
# run.sh BINARY [PATTERN] : the objects that Helm renders from the chart, without a cluster
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
room=$OTTLA_CACHE/helm-$HELM-$PYYAML
export PATH=$room/bin:$PATH OLD_CHART=$room/0.4.0 KUBECONFIG=/dev/null
exec "$SUPPORT/python/launch" "$room/python/bin/python" "$here/suite.py" "$@"
