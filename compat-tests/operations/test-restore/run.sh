#!/bin/bash
# run.sh BINARY [PATTERN] : Java, librdkafka and franz-go stay connected through resets and restores, on one node and on three
# The tests in which nodes die are left to deaths/.
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
CLIENTS=$("$here/setup.sh")
export CLIENTS
MODULES=$here/../test-faults exec "$SUPPORT/python/launch" "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" "$here/suite.py" "$@"
