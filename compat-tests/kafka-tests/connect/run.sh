#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests of Connect
here=$(dirname "$(readlink -f "$0")")
exec "$here/../kafka-tests-kit/run.sh" "$here/classes" "$@"
