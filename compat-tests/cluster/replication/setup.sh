#!/bin/bash
# setup.sh : the clients and tools of support/cluster, Load.java compiled with the Java client (JAVA_CLIENT_NEW), and the Go files
# built with franz-go (FRANZ_GO). Prints the directory of the two programs.
set -eu
here=$(dirname "$(readlink -f "$0")")
"$SUPPORT/cluster/setup.sh" > /dev/null
room=$OTTLA_CACHE/replication-$JAVA_CLIENT_NEW-$FRANZ_GO-$(cat "$here"/clients/{Load.java,*.go} | sha256sum | head -c 12)
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room"; cp "$here"/clients/*.go "$room"; cd "$room"
  javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC --release 25 -d . \
    -cp "$OTTLA_CACHE/java-client-$JAVA_CLIENT_NEW/libs/*" "$here/clients/Load.java"
  go mod init load
  go get "github.com/twmb/franz-go/pkg/kgo@$FRANZ_GO"
  go build -o load .
  touch complete
fi >&2
echo "$room"
