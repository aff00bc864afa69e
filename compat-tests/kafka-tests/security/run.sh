#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests of ACLs, SASL, tokens, quotas and TLS
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
mkdir -p "$WORK/harness"
cp -r "$SUPPORT/kafka-junit" "$WORK/harness/kafka-tests"
cp -r "$SUPPORT/kafka-junit-kit" "$WORK/harness/kafka-tests-kit"
for changes in "$COMPAT_TESTS/kafka-tests/cluster/several-nodes.patch" "$here/security.patch"; do
  patch --quiet --fuzz=0 --strip=1 --directory="$WORK/harness" < "$changes" >&2
done
cp "$COMPAT_TESTS/kafka-tests/cluster/Replicas.java" "$WORK/harness/kafka-tests/src/harness"
cp -r "$here/src" "$WORK/harness/kafka-tests"
# Some tests put their logs under the working directory, and a file in this one would make the recording stale.
cd "$WORK"
JUNIT_BASE=$WORK/harness/kafka-tests exec "$WORK/harness/kafka-tests-kit/run.sh" "$here/classes" "$@"
