#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : those of Kafka's own tests that take too long for CI
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
exec "$SUPPORT/kafka-junit/run.sh" "$here" Main ONE_NODE "$@"
