#!/bin/bash
# setup.sh : Confluent's serializers for Python and JavaScript, and the two Go clients built into one program
set -eu
here=$(dirname "$(readlink -f "$0")")
"$here/../setup.sh"
"$COMPAT_TESTS/clients/kafkajs/setup.sh"
room=$OTTLA_CACHE/registry-node-$REGISTRY_CLIENT_NODE
if [ ! -f "$room/complete" ]; then
  npm install --prefix "$room" --ignore-scripts --no-audit --no-fund "@confluentinc/schemaregistry@$REGISTRY_CLIENT_NODE"
  touch "$room/complete"
fi
modules=("github.com/confluentinc/confluent-kafka-go/v2@$REGISTRY_CLIENT_GO" "github.com/twmb/franz-go@$FRANZ_GO"
  "github.com/twmb/franz-go/pkg/sr@$FRANZ_GO_SR")
room=$OTTLA_CACHE/serializers-go
stamp=$(cat - "$here"/*.go <<< "${modules[*]}" | sha256sum | head -c 16)
[ -f "$room/$stamp" ] && exit 0
rm -rf "$room"; mkdir -p "$room"; cp "$here"/*.go "$room"; cd "$room"
go mod init clients
# The libraries of the formats come in the versions that Confluent's module names.
go mod edit "${modules[@]/#/-require=}"
go build -mod=mod -o clients .
touch "$stamp"
