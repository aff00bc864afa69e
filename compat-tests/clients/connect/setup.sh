#!/bin/bash
# setup.sh : the jars of Kafka Connect and its connectors, in the cache
set -eu
exec "$SUPPORT/maven-jars" "connect-$KAFKA_CONNECT" "$(dirname "$(readlink -f "$0")")/pom.xml" \
  -Dconnect="$KAFKA_CONNECT" -Dslf4j="$SLF4J"
