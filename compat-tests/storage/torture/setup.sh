#!/bin/bash
# setup.sh : the clients that copy: confluent-kafka-python (CONFLUENT_KAFKA), the Java client (JAVA_CLIENT_NEW),
# and copy.go built with franz-go (FRANZ_GO)
set -eu
here=$(dirname "$(readlink -f "$0")")
"$SUPPORT/python/setup.sh"
"$SUPPORT/java/setup.sh" "$JAVA_CLIENT_NEW"
room=$OTTLA_CACHE/torture-$FRANZ_GO
stamp=$(sha256sum < "$here/copy.go" | cut -c1-16)
[ -f "$room/$stamp" ] && exit 0
rm -rf "$room"; mkdir -p "$room"; cp "$here/copy.go" "$room"; cd "$room"
go mod init copy
go get "github.com/twmb/franz-go/pkg/kgo@$FRANZ_GO"
go build -o copy .
touch "$stamp"
