#!/bin/bash
# run.sh kafka|BINARY [NUMBER[/PART]]... : librdkafka's own tests of its share consumer. 0179 needs several brokers.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
exec "$SUPPORT/cluster/with-brokers" "$1" 3 "$here/nodes.properties" "$here/tests.sh" "${@:2}"
