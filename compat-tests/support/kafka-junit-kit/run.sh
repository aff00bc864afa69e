#!/bin/bash
# run.sh CLASSES kafka | ottla BINARY | HOST:PORT "" [TESTS] : the tests that the file CLASSES lists, on the harness of
# support/kafka-junit with what this folder adds. They run one at a time, since Streams and Connect keep the cores busy.
set -eu
here=$(dirname "$(readlink -f "$0")")
base=${JUNIT_BASE:-$SUPPORT/kafka-junit}
"$here/setup.sh"
libs="$OTTLA_CACHE/kafka-tests-kit-$KAFKA_TESTS/libs/*:$OTTLA_CACHE/kafka-tests-$KAFKA_TESTS/libs/*"
compile() { javac -J-XX:+UseSerialGC -J-XX:TieredStopAtLevel=1 --release 17 -nowarn -proc:none "$@" >&2; }
compile -d "$WORK/classes" -cp "$libs" $(find "$base/src" "$here/src" -name '*.java' -not -path '*/oracle/*')
if [ "$2" = kafka ]; then
  compile -d "$WORK/oracle" -cp "$KAFKA_LIBS/*" "$base"/src/oracle/*.java "$base/src/harness/Format.java"
fi
mkdir -p "$WORK/tmp"
exec java -Xms512m -Xmx2g -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=128m -Dshare=0 -Dshares=1 \
  -Dlog="$WORK/tests.log" -Djava.io.tmpdir="$WORK/tmp" -Dlog4j2.configurationFile="$base/log4j2.properties" \
  -Doracle.classes="$WORK/oracle:$KAFKA_LIBS/*" -cp "$WORK/classes:$here/src:$libs" \
  harness.KitMain "$1" "$2" "${3:-}" "${4:-}"
