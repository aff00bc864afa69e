#!/bin/bash
# run.sh kafka|BINARY [PATTERN] : requests about tiered topics. Only Kafka needs the jar with its test store.
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
export STORE_JAR=$OTTLA_CACHE/kafka-storage-$KAFKA-test-fixtures.jar
if [ "${1:-}" = kafka ] && [ ! -f "$STORE_JAR" ]; then
  mvn -q -B "org.apache.maven.plugins:maven-dependency-plugin:$MAVEN_DEPENDENCY_PLUGIN:copy" \
    -Dartifact="org.apache.kafka:kafka-storage:$KAFKA:jar:test-fixtures" -DoutputDirectory="$OTTLA_CACHE" >&2
fi
exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
