#!/bin/bash
# setup.sh : the tools of support/cluster, and the two jobs, compiled with the jars of `streams` and `flink`.
# Prints the directory of the jobs, in which `streams` and `flink` are links to those jars.
set -eu
here=$(dirname "$(readlink -f "$0")")
for other in support/cluster clients/streams clients/flink/jobs; do "$COMPAT_TESTS/$other/setup.sh" >&2; done
flink=$FLINK-$FLINK_CONNECTOR_KAFKA
room=$OTTLA_CACHE/failover-$KAFKA_STREAMS-$flink-$(cat "$here"/jobs/*.java | sha256sum | head -c 12)
compile() { javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC --release 25 -nowarn -proc:none -sourcepath "$here/jobs" -d . "$@"; }
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room"; cd "$room"
  ln -s "../streams-$KAFKA_STREAMS/libs" streams
  ln -s "../flink-$flink/libs" flink
  compile -cp 'streams/*' "$here/jobs/StreamsJob.java"
  compile -cp 'flink/*' "$here/jobs/FlinkJob.java"
  touch complete
fi >&2
echo "$room"
