#!/bin/bash
# setup.sh : the jars of Flink with its Kafka connector, in the cache
set -eu
exec "$SUPPORT/maven-jars" "flink-$FLINK-$FLINK_CONNECTOR_KAFKA" "$(dirname "$(readlink -f "$0")")/pom.xml" \
  -Dflink="$FLINK" -Dconnector="$FLINK_CONNECTOR_KAFKA" -Dslf4j="$SLF4J"
