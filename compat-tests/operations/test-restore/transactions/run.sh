#!/bin/bash
# run.sh BINARY [PATTERN] : Java's transactional producers and Streams applications outlive a reset and a restore
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
RELEASES=$("$here/setup.sh")
export RELEASES
exec "$here/../../test-faults/launch" "$here/suite.py" "$@"
