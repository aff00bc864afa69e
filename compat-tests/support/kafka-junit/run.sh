#!/bin/bash
# run.sh FOLDER Main|KitMain MODE kafka | ottla BINARY | HOST:PORT "" [TESTS] : those of Kafka's own tests that FOLDER/classes lists,
# each with a cluster of real Kafka or of Ottla, or all on one running broker. TESTS, a regular expression of Class.method, runs some.
# The two main classes and Mode.java are in src/harness. FOLDER/src may hold more tests.
set -eu
here=$(dirname "$(readlink -f "$0")")
folder=$1 main=$2 mode=$3 broker=$4 binary=${5:+$(realpath "$5")} only=${6:-}
"$here/setup.sh" "$main"
libs=$OTTLA_CACHE/kafka-tests-$KAFKA_TESTS/libs/*
if [ "$main" = Main ]; then
  # Most of the time these tests wait: classes run beside each other, fewer where brokers are heavy.
  case $broker in ottla) shares=4 ;; kafka) shares=2 ;; *) shares=1 ;; esac
  memory=(-Xmx768m)
else
  # Streams, Connect and whole clusters keep the cores busy.
  shares=1 memory=(-Xms512m -Xmx2g -XX:ReservedCodeCacheSize=128m)
  # `src` is there for its META-INF.
  libs=$here/src:$OTTLA_CACHE/kafka-tests-kit-$KAFKA_TESTS/libs/*:$libs
fi

compile() { javac -J-XX:+UseSerialGC -J-XX:TieredStopAtLevel=1 --release 25 -nowarn -proc:none "$@" >&2; }
mapfile -t sources < <(find "$here/src" "$folder" -name '*.java' -not -path "$here/src/oracle/*")
compile -d "$WORK/classes" -cp "$libs" "${sources[@]}"
[ "$broker" != kafka ] || compile -d "$WORK/oracle" -cp "$KAFKA_LIBS/*" "$here"/src/oracle/*.java "$here/src/harness/Format.java"

mkdir -p "$WORK/taken"
# Some tests put their logs under the working directory, and a file in the suite's folder would make its recording stale.
cd "$WORK"
running=()
for share in $(seq 0 $((shares - 1))); do
  room=$WORK/$share
  mkdir -p "$room/tmp"
  # Our classes stand before those of Kafka that they replace.
  WORK=$room java "${memory[@]}" -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dharness.mode="$mode" -Dshare="$share" -Dshares=$shares \
    -Dlog="$room/tests.log" -Djava.io.tmpdir="$room/tmp" -Dlog4j2.configurationFile="$here/log4j2.properties" \
    -Doracle.classes="$WORK/oracle:$KAFKA_LIBS/*" -cp "$WORK/classes:$libs" \
    "harness.$main" "$folder/classes" "$broker" "$binary" "$only" "$WORK/taken" 2> "$room/stderr" &
  running+=($!)
done
code=0
for one in "${running[@]}"; do wait "$one" || code=1; done
[ $code = 0 ] || tail -qn 5 "$WORK"/*/stderr >&2
sort "$WORK"/*/seconds > "$WORK/seconds"
exit $code
