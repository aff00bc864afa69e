#!/bin/bash
# setup.sh : the jars of Kafka's own tests, with those of Streams and Connect, in the cache
set -eu
here=$(dirname "$(readlink -f "$0")")
"$SUPPORT/kafka-junit/setup.sh"
room=$OTTLA_CACHE/kafka-tests-kit-$KAFKA_TESTS
[ -f "$room/complete" ] && exit 0
rm -rf "$room"; mkdir -p "$room"
mvn -q -B -f "$here/pom.xml" -Dkafka="$KAFKA_TESTS" -Dhamcrest="$HAMCREST" \
  "org.apache.maven.plugins:maven-dependency-plugin:$MAVEN_DEPENDENCY_PLUGIN:copy-dependencies" \
  -DincludeArtifactIds=connect-runtime,kafka-streams,kafka-streams-integration-tests,rocksdbjni,hamcrest \
  -DoutputDirectory="$room/libs" >&2
touch "$room/complete"
