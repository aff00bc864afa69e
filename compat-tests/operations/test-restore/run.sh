#!/bin/bash
# run.sh BINARY [PATTERN] : Java, librdkafka and franz-go stay connected through resets and restores, on one node and on three
# Without a PATTERN, the tests in which nodes die are left to deaths/.
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
CLIENTS=$("$here/setup.sh")
export CLIENTS OTTLA_BINARY=$1 PYTHONPATH=$here/../test-faults
exec "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" -Bu "$here/suite.py" "${2:-^(?!.*death)}"
