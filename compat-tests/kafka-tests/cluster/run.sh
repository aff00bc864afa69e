#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests that need several brokers or controllers.
# CLASSES names another selection than this directory's.
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
mkdir -p "$WORK/harness"
cp -r "$SUPPORT/kafka-junit" "$WORK/harness/kafka-tests"
cp -r "$SUPPORT/kafka-junit-kit" "$WORK/harness/kafka-tests-kit"
patch --quiet --fuzz=0 --strip=1 --directory="$WORK/harness" < "$here/several-nodes.patch" >&2
cp "$here/Replicas.java" "$WORK/harness/kafka-tests/src/harness"
# Some tests put their logs under the working directory, and a file in this one would make the recording stale.
cd "$WORK"
JUNIT_BASE=$WORK/harness/kafka-tests exec "$WORK/harness/kafka-tests-kit/run.sh" "${CLASSES:-$here/classes}" "$@"
