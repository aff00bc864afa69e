#!/bin/bash
# run.sh BINARY [PATTERN] : group members whose responses are delayed
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
GO_MEMBER=$("$here/setup.sh")
export GO_MEMBER
MODULES=$SUPPORT/kafka-tools exec "$SUPPORT/python/launch" "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" "$here/suite.py" "$@"
