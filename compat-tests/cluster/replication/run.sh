#!/bin/bash
# run.sh BINARY [--all|--long] [PATTERN] : replicated partitions under operators' tools and under random faults
set -eu
here=$(dirname "$(readlink -f "$0")")
binary=$1; shift
case ${1:-} in --all | --long) export TIER=${1#--}; shift ;; esac
. "${here%/compat-tests/*}/compat-tests/support/env"
LOAD_PROGRAMS=$("$here/setup.sh")
export LOAD_PROGRAMS
exec "$SUPPORT/cluster/launch" "$here/suite.py" "$binary" "$@"
