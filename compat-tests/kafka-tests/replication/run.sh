#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests of replication
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
CLASSES=$here/classes exec "$COMPAT_TESTS/kafka-tests/cluster/run.sh" "$@"
