#!/bin/bash
# run.sh BINARY [PATTERN] : the same scenarios among all four clients
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
export GO_CLIENTS=$OTTLA_CACHE/serializers-go/clients KAFKAJS_NO_PARTITIONER_WARNING=1
export NODE_PATH=$OTTLA_CACHE/registry-node-$REGISTRY_CLIENT_NODE/node_modules:$OTTLA_CACHE/kafkajs-$KAFKAJS/node_modules
# kafkajs reads only in a group.
export KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
exec "$here/../run.sh" "$@"
