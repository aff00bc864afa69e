#!/bin/bash
# run.sh kafka|BINARY [PATTERN] : franz-go's own tests on three brokers, with three replicas
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
exec "$SUPPORT/cluster/with-brokers" "$1" 3 "$here/nodes.properties" "$here/tests.sh" "${@:2}"
