#!/bin/bash
# setup.sh : the jars of Spark with its Kafka source and sink, in the cache
set -eu
exec "$SUPPORT/maven-jars" "spark-$SPARK" "$(dirname "$(readlink -f "$0")")/pom.xml" \
  -Dspark="$SPARK" -Dscala="$SPARK_SCALA"
