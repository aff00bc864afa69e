#!/bin/bash
# run.sh BINARY [PATTERN] : injected faults under Java, librdkafka and franz-go, on one node and on three
here=$(dirname "$(readlink -f "$0")")
exec "$here/launch" "$here/suite.py" "$@"
