#!/bin/bash
# setup.sh : kafka-go's own tests, which its module carries, built into one program. The broker's address is written
# into them; it comes out of the environment instead, but where a constant is wanted.
set -eu
room=$OTTLA_CACHE/kafka-go-$KAFKA_GO
script=$(readlink -f "$0")
# The program is built again when this script changes, because it edits the source.
cmp -s "$script" "$room/complete" && exit 0
rm -rf "$room"; mkdir -p "$room"; cd "$room"
"$SUPPORT/go/source.sh" "github.com/segmentio/kafka-go@$KAFKA_GO"
cd source; rm -f example*_test.go
for file in *_test.go; do
  sed -i -E '/^\s*(const |kafka\s+=)/!s/"localhost:9092"/compatBroker/g; s/TCP\("localhost"\)/TCP(compatBroker)/' "$file"
done
# The harness's brokers advertise an address, not a name.
sed -i 's/Coordinator.Host != "localhost"/Coordinator.Host != "127.0.0.1"/' findcoordinator_test.go
# Without a timeout the request says 0 ms, which is over before a KRaft controller begins.
sed -i 's/&ElectLeadersRequest{/&Timeout: time.Minute,/; s/^\t"testing"$/&; "time"/' electleaders_test.go
printf 'package kafka\n\nimport "os"\n\nvar compatBroker = os.Getenv("COMPAT_BROKER")\n' > compat_test.go
go test -mod=mod -c -o "$room/kafka-go.test" .
cd ..; rm -rf source; cp "$script" complete
