#!/bin/bash
# run.sh kafka|BINARY [PATTERN | --self-check] : exactly-once jobs of Streams and Flink on three replicas, while brokers are killed
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
JOBS=$("$here/setup.sh")
export JOBS
exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
