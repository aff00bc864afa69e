#!/bin/bash
# run.sh BINARY [PATTERN|--self-check] : tiered topics on file://
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
MODULES=$SUPPORT/kafka-tools exec "$SUPPORT/python/launch" "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" "$here/suite.py" "$@"
