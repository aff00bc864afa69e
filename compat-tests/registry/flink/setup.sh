#!/bin/bash
# setup.sh : the jars of the suite `flink`, and the one of the format avro-confluent
set -eu
"$COMPAT_TESTS/clients/flink/jobs/setup.sh"
room=$OTTLA_CACHE/registry-flink-$FLINK_AVRO_CONFLUENT
[ -f "$room/complete" ] && exit 0
rm -rf "$room"; mkdir -p "$room"; cd "$room"
mvn -q -B "org.apache.maven.plugins:maven-dependency-plugin:$MAVEN_DEPENDENCY_PLUGIN:copy" \
  -Dartifact="org.apache.flink:flink-sql-avro-confluent-registry:$FLINK_AVRO_CONFLUENT" -DoutputDirectory="$room"
touch complete
