#!/bin/bash
# run.sh BINARY [PATTERN] : the tests of suite.py whose names match
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
OTTLA_BINARY=$1 exec "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" -Bu "$here/suite.py" "${2:-}"
