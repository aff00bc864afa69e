#!/bin/bash
# run.sh BINARY [PATTERN [SEED]] : compares the registry with Apache Avro on 10 000 pairs of schemas
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
. "$SUPPORT/registry/start.sh"
classpath="$OTTLA_CACHE/avro-$AVRO/libs/*:$WORK/classes"
options=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC)
javac "${options[@]/#/-J}" -proc:none -cp "$classpath" -d "$WORK/classes" "$here"/*.java
java "${options[@]}" -cp "$classpath" AvroComparison "$SR_URL" "${3:-1}"
