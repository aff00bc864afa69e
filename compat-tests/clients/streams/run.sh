#!/bin/bash
# run.sh HOST:PORT : an application of Kafka Streams that counts exactly once; the checks are in Streams.java
set -eu
here=$(dirname "$(readlink -f "$0")") libs=$OTTLA_CACHE/streams-$KAFKA_STREAMS/libs
javac -nowarn -d "$WORK/classes" -cp "$libs/*" "$here/Streams.java" "$SUPPORT/java/compat/Kit.java"
cd "$WORK"
exec java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
  -cp "$WORK/classes:$libs/*" compat.Streams "$1"
