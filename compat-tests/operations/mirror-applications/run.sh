#!/bin/bash
# run.sh BINARY [PATTERN] : applications and older Kafkas that are moved with `ottla tools mirror`
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
JOBS=$("$here/setup.sh")
# Spark takes minutes to start on a busy machine.
export JOBS SPARK_LOCAL_IP=127.0.0.1 PATIENCE_SECONDS=${PATIENCE_SECONDS:-600}
exec "$SUPPORT/python/launch" "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" "$here/suite.py" "$@"
