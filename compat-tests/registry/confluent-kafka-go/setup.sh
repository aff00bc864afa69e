#!/bin/bash
# setup.sh : the tests of confluent-kafka-go's registry client, built into one program, and the schemas that they read
set -eu
room=$OTTLA_CACHE/registry-go-tests-$REGISTRY_CLIENT_GO
[ -f "$room/complete" ] && exit 0
rm -rf "$room"; mkdir -p "$room"; cd "$room"
"$SUPPORT/go/source.sh" "github.com/confluentinc/confluent-kafka-go/v2@$REGISTRY_CLIENT_GO"
go -C source/schemaregistry test -mod=mod -vet=off -c -o "$room/client.test" .
mv source/schemaregistry/test/avro .
rm -rf source; touch complete
