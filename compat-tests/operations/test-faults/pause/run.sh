#!/bin/bash
# run.sh BINARY [PATTERN] : paused nodes under librdkafka
here=$(dirname "$(readlink -f "$0")")
exec "$(dirname "$here")/launch" "$here/suite.py" "$@"
