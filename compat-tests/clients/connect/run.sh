#!/bin/bash
# run.sh HOST:PORT : a distributed worker of Kafka Connect with its connectors; the checks are in Connect.java
set -eu
here=$(dirname "$(readlink -f "$0")") libs=$OTTLA_CACHE/connect-$KAFKA_CONNECT/libs
javac -nowarn -d "$WORK/classes" -cp "$libs/*" "$here/Connect.java" "$SUPPORT/java/compat/Kit.java"
cd "$WORK"
exec java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
  -cp "$WORK/classes:$libs/*" compat.Connect "$1"
