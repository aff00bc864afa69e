#!/bin/bash
# setup.sh : Kafka's tools, confluent-kafka-python (CONFLUENT_KAFKA), and franz.go built with franz-go (FRANZ_GO).
# Prints the directory of that program.
set -eu
here=$(dirname "$(readlink -f "$0")")
"$SUPPORT/python/setup.sh" >&2
"$SUPPORT/kafka-tools/setup.sh" > /dev/null
room=$OTTLA_CACHE/security-$FRANZ_GO-$(sha256sum < "$here/clients/franz.go" | head -c 12)
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room"; cp "$here/clients/franz.go" "$room"; cd "$room"
  go mod init franz
  go get "github.com/twmb/franz-go/pkg/kgo@$FRANZ_GO" "github.com/twmb/franz-go/pkg/sasl/scram@$FRANZ_GO"
  go build -o franz .
  touch complete
fi >&2
echo "$room"
