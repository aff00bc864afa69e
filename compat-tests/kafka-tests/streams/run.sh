#!/bin/bash
# run.sh kafka | ottla BINARY | HOST:PORT "" [TESTS] : Kafka's own tests of Streams and its reset tool
here=$(dirname "$(readlink -f "$0")")
exec "$here/../kafka-tests-kit/run.sh" "$here/classes" "$@"
