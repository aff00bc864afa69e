#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests that need several brokers or controllers
set -eu
here=$(dirname "$(readlink -f "$0")")
mkdir -p "$WORK/harness"
cp -r "$here"/../kafka-tests{,-kit} "$WORK/harness"
patch --quiet --fuzz=0 --strip=1 --directory="$WORK/harness" < "$here/several-nodes.patch" >&2
exec "$WORK/harness/kafka-tests-kit/run.sh" "$here/classes" "$@"
