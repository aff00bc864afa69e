#!/bin/bash
# setup.sh : sarama's functional tests and their proxy, and what support/cluster needs to start nodes. Unlike those of
# the suite `sarama`, which are patched for one broker, the tests are built unchanged.
set -eu
"$SUPPORT/cluster/setup.sh"
room=$OTTLA_CACHE/sarama-cluster-$SARAMA-$TOXIPROXY
[ -f "$room/complete" ] && exit 0
rm -rf "$room"; mkdir -p "$room"; cd "$room"
GOBIN=$room go install "github.com/Shopify/toxiproxy/v2/cmd/server@$TOXIPROXY"
"$SUPPORT/go/source.sh" "github.com/IBM/sarama@$SARAMA"
(cd source && go test -tags functional -c -o "$room/sarama.test" .)
rm -rf source; touch complete
