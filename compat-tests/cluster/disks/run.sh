#!/bin/bash
# run.sh BINARY [PATTERN] : disks that fail slowly, partly or once, on the clusters of `replication`
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
LOAD_PROGRAMS=$("$here/setup.sh")
export LOAD_PROGRAMS
MODULES=$COMPAT_TESTS/cluster/replication exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
