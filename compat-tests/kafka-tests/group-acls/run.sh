#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests of the rights that share and streams groups demand
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
exec "$SUPPORT/kafka-junit/run.sh" "$here" KitMain SECURED "$@"
