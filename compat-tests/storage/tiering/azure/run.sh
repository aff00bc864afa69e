#!/bin/bash
# run.sh BINARY [PATTERN] : tiered topics on Azurite, in a network with nothing but loopback. Needs root.
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
unset "${!AZURE_@}" AZURITE_DB
export MODULES=$here/../clouds:$here/../directory:$SUPPORT/kafka-tools PATH=$OTTLA_CACHE/azurite-$AZURITE/node_modules/.bin:$PATH
exec setpriv --pdeathsig KILL unshare --net --pid --mount-proc --kill-child \
  "$SUPPORT/python/launch" "$OTTLA_CACHE/confluent-kafka-$CONFLUENT_KAFKA/bin/python" "$here/suite.py" "$@"
