#!/bin/bash
# setup-pyspark.sh : the wheels that guides/spark.md installs besides pytest's. Prints their directory.
set -eu
room=$OTTLA_CACHE/manual-pyspark-$SPARK
if [ ! -f "$room/complete" ]; then
  "$("$COMPAT_TESTS/manual/setup.sh")/bin/pip" -q --disable-pip-version-check wheel --no-cache-dir --wheel-dir "$room" "pyspark==$SPARK"
  touch "$room/complete"
fi >&2
echo "$room"
