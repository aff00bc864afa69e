#!/bin/bash
# run.sh BINARY [PATTERN] : --as-kafka beside Kafka's older releases
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
OLD_KAFKAS=$("$here/setup.sh")
export OLD_KAFKAS
exec "$(dirname "$here")/launch" "$here/suite.py" "$@"
