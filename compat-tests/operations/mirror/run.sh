#!/bin/bash
# run.sh BINARY [PATTERN|--self-check] : `ottla tools mirror` from a live Kafka, and between two Ottlas
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
OTTLA_BINARY=${1:-} MODULES=$COMPAT_TESTS/cluster/replication exec "$SUPPORT/cluster/launch" "$here/suite.py" "$@"
