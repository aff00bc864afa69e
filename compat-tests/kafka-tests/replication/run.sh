#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests of replication
here=$(dirname "$(readlink -f "$0")")
CLASSES=$here/classes exec "$here/../kafka-tests-cluster/run.sh" "$@"
