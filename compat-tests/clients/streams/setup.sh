#!/bin/bash
# setup.sh : the jars of Kafka Streams, in the cache
set -eu
exec "$SUPPORT/maven-jars" "streams-$KAFKA_STREAMS" "$(dirname "$(readlink -f "$0")")/pom.xml" \
  -Dstreams="$KAFKA_STREAMS" -Dslf4j="$SLF4J"
