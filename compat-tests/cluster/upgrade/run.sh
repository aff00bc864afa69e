#!/bin/bash
# run.sh BINARY : a rolling upgrade from the last commit without replication, with the clients of ../replication
set -eu
here=$(dirname "$(readlink -f "$0")")
set -a; . "$here/../versions"; set +a
export OTTLA_CACHE=${OTTLA_CACHE:-$HOME/.cache/ottla-compat}
LOAD_PROGRAMS=$("$here/../replication/setup.sh")
PREVIOUS_BINARY=$("$here/setup.sh")
export LOAD_PROGRAMS PREVIOUS_BINARY
exec "$here/../cluster/launch" "$here/suite.py" "$1"
