#!/bin/bash
# setup.sh CLIENT : the jars of one version of the Java client, in the cache
set -eu
exec "$SUPPORT/maven-jars" "java-client-$1" "$(dirname "$(readlink -f "$0")")/pom.xml" \
  -Dclient="$1" -Dslf4j="$SLF4J"
