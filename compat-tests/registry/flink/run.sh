#!/bin/bash
# run.sh BINARY [PATTERN] : jobs of Flink that write and read avro-confluent, in one process; the checks are in AvroTables.java
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
. "$SUPPORT/registry/start.sh"
jars="$OTTLA_CACHE/flink-$FLINK-$FLINK_CONNECTOR_KAFKA/libs/*:$OTTLA_CACHE/registry-flink-$FLINK_AVRO_CONFLUENT/*"
quick=(-XX:+UseSerialGC -XX:TieredStopAtLevel=1)
cd "$WORK"
javac "${quick[@]/#/-J}" -nowarn -proc:none -d classes -cp "$jars" "$here/AvroTables.java" "$SUPPORT/java/compat/Kit.java"
java -Xmx512m "${quick[@]}" -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp "classes:$jars" compat.AvroTables "$BROKERS" "$SR_URL"
