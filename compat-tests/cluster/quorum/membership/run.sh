#!/bin/bash
# run.sh kafka|BINARY [PATTERN] : the tests of clusters that take too long for CI
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
MODULES=$(dirname "$here") exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
