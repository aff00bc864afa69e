#!/bin/bash
# run.sh BINARY [PATTERN] : Flink's exactly-once sink, across a restore from file://
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
export JOB_CLASS_PATH=$WORK/classes:$OTTLA_CACHE/flink-$FLINK-$FLINK_CONNECTOR_KAFKA/libs/*
javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -nowarn -proc:none -d "$WORK/classes" -cp "$JOB_CLASS_PATH" "$here/Numbers.java"
# Flink takes minutes to start on a busy machine.
export MODULES=$here/../directory:$SUPPORT/kafka-tools PATIENCE_SECONDS=${PATIENCE_SECONDS:-300}
exec "$SUPPORT/python/launch" "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" "$here/suite.py" "$@"
