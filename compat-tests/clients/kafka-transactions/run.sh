#!/bin/bash
# run.sh HOST:PORT : Kafka's tool kafka-transactions, all commands in one process; the checks are in Tool.java
set -eu
here=$(dirname "$(readlink -f "$0")")
javac -nowarn -d "$WORK/classes" -cp "$KAFKA_LIBS/*" "$here"/*.java "$SUPPORT/java/compat/Kit.java"
echo rootLogger.level=OFF > "$WORK/log4j2.properties"
exec java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dlog4j2.configurationFile="$WORK/log4j2.properties" \
  -cp "$WORK/classes:$KAFKA_LIBS/*" compat.Checks "$1"
