#!/bin/bash
# run.sh BINARY [PATTERN] : Spark on SeaweedFS, in a network with nothing but loopback. Needs root.
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
unset "${!AWS_@}"
export MODULES=$here/../s3:$here/../directory:$SUPPORT/kafka-tools PATH=$OTTLA_CACHE/seaweedfs-$SEAWEEDFS/bin:$PATH
exec setpriv --pdeathsig KILL unshare --net --pid --mount-proc --kill-child \
  "$SUPPORT/python/launch" "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" "$here/suite.py" "$@"
