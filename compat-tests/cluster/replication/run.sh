#!/bin/bash
# run.sh BINARY [--long] [PATTERN] : replicated partitions under operators' tools and under random faults
set -eu
here=$(dirname "$(readlink -f "$0")")
binary=$1; shift
[ "${1:-}" != --long ] || { export IS_LONG=1; shift; }
set -a; . "$here/../versions"; set +a
export OTTLA_CACHE=${OTTLA_CACHE:-$HOME/.cache/ottla-compat}
LOAD_PROGRAMS=$("$here/setup.sh")
export LOAD_PROGRAMS
exec "$here/../cluster/launch" "$here/suite.py" "$binary" "$@"
