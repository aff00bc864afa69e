#!/bin/bash
# setup.sh Main|KitMain : the jars of Kafka's own tests, in the cache; for KitMain also those of Streams and Connect
set -eu
here=$(dirname "$(readlink -f "$0")")
fetch() { # fetch NAME POM OPTION...
  local room=$OTTLA_CACHE/$1-$KAFKA_TESTS
  [ -f "$room/complete" ] && return
  rm -rf "$room"; mkdir -p "$room"
  mvn -q -B -f "$here/$2" -Dkafka="$KAFKA_TESTS" "${@:3}" -DoutputDirectory="$room/libs" \
    "org.apache.maven.plugins:maven-dependency-plugin:$MAVEN_DEPENDENCY_PLUGIN:copy-dependencies" >&2
  touch "$room/complete"
}
fetch kafka-tests pom.xml -DincludeScope=runtime -Dscala="$KAFKA_SCALA" -Dlog4j="$LOG4J" -Dbouncycastle="$BOUNCYCASTLE" \
  -Djunit="$JUNIT" -Djunit4="$JUNIT4" -Djunit-platform="$JUNIT_PLATFORM" -Dmockito="$MOCKITO"
[ "$1" = Main ] || fetch kafka-tests-kit kit-pom.xml -Dhamcrest="$HAMCREST" \
  -DincludeArtifactIds=connect-runtime,kafka-streams,kafka-streams-integration-tests,rocksdbjni,hamcrest
