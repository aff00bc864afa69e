#!/bin/bash
# run.sh BINARY [PATTERN] : rolling upgrades from earlier versions, with the clients of `replication`
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
LOAD_PROGRAMS=$("$COMPAT_TESTS/cluster/replication/setup.sh")
EARLIER_BINARIES=$("$here/setup.sh")
export LOAD_PROGRAMS EARLIER_BINARIES
MODULES=$COMPAT_TESTS/cluster/replication exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
