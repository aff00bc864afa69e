#!/bin/bash
# setup.sh : confluent-kafka, two older brokers, and the jobs. Prints the jobs' directory, which has a link to each framework's jars.
set -eu
here=$(dirname "$(readlink -f "$0")")
for other in support/python clients/flink/jobs clients/streams clients/spark; do "$COMPAT_TESTS/$other/setup.sh" >&2; done
for release in "$JAVA_CLIENT_OLD" "$KAFKA_OLD"; do
  "$SUPPORT/maven-jars" "kafka-$release" "$SUPPORT/kafka.pom.xml" -Dkafka="$release" -Dscala="$KAFKA_SCALA" -Dlog4j="$LOG4J" >&2
done
flink=$FLINK-$FLINK_CONNECTOR_KAFKA
sums=$COMPAT_TESTS/cluster/failover/jobs/Sums.java totals=$REPOSITORY/examples/spark/src/main/java/example/OrderTotals.java
room=$OTTLA_CACHE/mirror-applications-$flink-$KAFKA_STREAMS-$SPARK-$(cat "$here"/*.java "$sums" "$totals" | sha256sum | head -c 12)
compile() { # FRAMEWORK VERSION SOURCE...
  ln -s "../$1-$2/libs" "$1"
  javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -nowarn -proc:none -d . -cp "$1/*" "${@:3}"
}
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room"; cd "$room"
  compile flink "$flink" "$here/FlinkSums.java" "$sums"
  compile streams "$KAFKA_STREAMS" "$here/StreamsSums.java" "$sums"
  compile spark "$SPARK" "$totals"
  touch complete
fi >&2
echo "$room"
