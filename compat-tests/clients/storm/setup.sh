#!/bin/bash
# setup.sh : the jars of Storm and of the Java client that its spout was built against, in the cache
set -eu
exec "$SUPPORT/maven-jars" "storm-$STORM" "$(dirname "$(readlink -f "$0")")/pom.xml" \
  -Dstorm="$STORM" -Dclient="$JAVA_CLIENT_3_9"
