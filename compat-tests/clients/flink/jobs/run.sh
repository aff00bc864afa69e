#!/bin/bash
# run.sh HOST:PORT : jobs of Flink from and to Kafka, in one process; the checks are in Flink.java
set -eu
here=$(dirname "$(readlink -f "$0")") libs=$OTTLA_CACHE/flink-$FLINK-$FLINK_CONNECTOR_KAFKA/libs
: < "/dev/tcp/${1%:*}/${1##*:}" # with nobody there, nothing needs to be compiled
javac -nowarn -d "$WORK/classes" -cp "$libs/*" "$here/Flink.java" "$SUPPORT/java/compat/Kit.java"
cd "$WORK"
exec java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -Dorg.slf4j.simpleLogger.log.org.apache.flink.metrics=off \
  -cp "$WORK/classes:$libs/*" compat.Flink "$1"
