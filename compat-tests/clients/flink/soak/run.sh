#!/bin/bash
# run.sh HOST:PORT : a Flink cluster of several processes and its broker, killed in turns; the rules are in FlinkSoak.java
set -eu
here=$(dirname "$(readlink -f "$0")") libs=$OTTLA_CACHE/flink-$FLINK-$FLINK_CONNECTOR_KAFKA/libs
: < "/dev/tcp/${1%:*}/${1##*:}" # with nobody there, nothing needs to be compiled
javac -nowarn -d "$WORK/classes" -cp "$libs/*" "$here/FlinkSoak.java" "$SUPPORT/java/compat/Kit.java"
cd "$WORK"
# The harness names the scratch folder after the broker.
case $WORK in *-kafka-client) is_kafka=true ;; *) is_kafka=false ;; esac
exec java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -Dsoak.kafka=$is_kafka \
  -Dorg.slf4j.simpleLogger.log.org.apache.flink.metrics=off -cp "$WORK/classes:$libs/*" compat.FlinkSoak "$1"
