#!/bin/bash
# run.sh kafka|BINARY [PATTERN | --self-check] : exactly-once jobs of Streams and Flink on three replicas, while brokers are killed
set -eu
here=$(dirname "$(readlink -f "$0")")
set -a; . "$here/../versions"; set +a
export OTTLA_CACHE=${OTTLA_CACHE:-$HOME/.cache/ottla-compat}
JOBS=$("$here/setup.sh")
export JOBS
exec "$here/../cluster/launch" "$here/suite.py" "$@"
