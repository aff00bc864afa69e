#!/bin/bash
# run.sh BINARY [PATTERN] : the balancer and the tools that change a cluster's shape, with the clients of `replication`
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
LOAD_PROGRAMS=$("$here/setup.sh")
export LOAD_PROGRAMS
MODULES=$COMPAT_TESTS/cluster/replication exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
