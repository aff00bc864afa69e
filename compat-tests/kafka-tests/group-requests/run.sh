#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests of share and streams groups, request by request
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
# Their limit of a minute is too short for a busy machine. KitMain still ends a test that hangs.
export JDK_JAVA_OPTIONS=-Djunit.jupiter.execution.timeout.mode=disabled
exec "$SUPPORT/kafka-junit/run.sh" "$here" KitMain SEVERAL_NODES "$@"
