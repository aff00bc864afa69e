#!/bin/bash
# setup.sh : confluent-kafka, the host of Kafka's tools, Kafka Streams, and member.go. Prints the path of that program.
set -eu
source=$(dirname "$(readlink -f "$0")")/member.go
"$SUPPORT/python/setup.sh" >&2
"$SUPPORT/kafka-tools/setup.sh" > /dev/null
"$COMPAT_TESTS/clients/streams/setup.sh" >&2
room=$OTTLA_CACHE/slow-link-$FRANZ_GO-$(sha256sum < "$source" | head -c 12)
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room"; cp "$source" "$room"; cd "$room"
  go mod init member
  go get "github.com/twmb/franz-go/pkg/kgo@$FRANZ_GO"
  go build
  touch complete
fi >&2
echo "$room/member"
