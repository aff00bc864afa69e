#!/bin/bash
# run.sh kafka|BINARY [PATTERN | --self-check] : clusters of several processes under real faults
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
