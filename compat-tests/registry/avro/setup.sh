#!/bin/bash
# setup.sh : the jars of Apache Avro, in the cache
set -eu
exec "$SUPPORT/maven-jars" "avro-$AVRO" "$(dirname "$(readlink -f "$0")")/pom.xml" \
  -Davro="$AVRO" -Dslf4j="$SLF4J"
