#!/bin/bash
# setup.sh : the jars of Apache Avro, in the cache
set -eu
room=$OTTLA_CACHE/avro-$AVRO
[ -f "$room/complete" ] && exit 0
rm -rf "$room"; mkdir -p "$room"
mvn -q -B -f "$(dirname "$(readlink -f "$0")")/pom.xml" -Davro="$AVRO" -Dslf4j="$SLF4J" \
  "org.apache.maven.plugins:maven-dependency-plugin:$MAVEN_DEPENDENCY_PLUGIN:copy-dependencies" \
  -DincludeScope=runtime -DoutputDirectory="$room/libs"
touch "$room/complete"
