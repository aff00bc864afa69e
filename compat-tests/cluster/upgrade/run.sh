#!/bin/bash
# run.sh BINARY [PATTERN] : rolling upgrades from the previous release, with the clients of `replication`
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
LOAD_PROGRAMS=$("$COMPAT_TESTS/cluster/replication/setup.sh")
PREVIOUS_BINARY=$("$here/setup.sh")
export LOAD_PROGRAMS PREVIOUS_BINARY
MODULES=$COMPAT_TESTS/cluster/replication exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
