#!/bin/bash
# setup.sh DIR : confluent-kafka-python (CONFLUENT_KAFKA), DIR/Client.java compiled with the Java client (JAVA_CLIENT_NEW), and
# DIR/client.go built with franz-go (FRANZ_GO). Prints the directory of the two programs.
set -eu
clients=$1
"$SUPPORT/python/setup.sh" >&2
"$SUPPORT/java/setup.sh" "$JAVA_CLIENT_NEW" >&2
room=$OTTLA_CACHE/three-clients-$JAVA_CLIENT_NEW-$FRANZ_GO-$(cat "$clients"/{Client.java,client.go} | sha256sum | head -c 12)
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room"; cp "$clients/client.go" "$room"; cd "$room"
  javac --release 25 -d . -cp "$OTTLA_CACHE/java-client-$JAVA_CLIENT_NEW/libs/*" "$clients/Client.java"
  go mod init client
  go get "github.com/twmb/franz-go/pkg/kgo@$FRANZ_GO"
  go build -o client .
  touch complete
fi >&2
echo "$room"
