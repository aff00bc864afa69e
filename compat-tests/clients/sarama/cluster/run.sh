#!/bin/bash
# run.sh kafka|BINARY [PATTERN] : sarama's own functional tests on five brokers, which they stop and start
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
exec "$SUPPORT/cluster/with-brokers" "$1" 5 "$here/nodes.properties" "$here/tests.sh" "${@:2}"
