#!/bin/bash
# tests.sh BOOTSTRAP [PATTERN] : the tests in the file `tests`, with a proxy before each broker on the port that they expect
set -u
here=$(dirname "$(readlink -f "$0")")
room=$OTTLA_CACHE/sarama-cluster-$SARAMA-$TOXIPROXY
cd "$WORK" || exit 2
id=0
for broker in ${1//,/ }; do
  id=$((id + 1))
  echo "{\"name\": \"kafka$id\", \"listen\": \"127.0.0.1:2909$id\", \"upstream\": \"$broker\", \"enabled\": true}"
done | paste -sd , | sed 's/.*/[&]/' > proxies.json
"$room/server" -host 127.0.0.1 -port 8474 -config proxies.json > proxy.log 2>&1 &
export TOXIPROXY_ADDR=http://127.0.0.1:8474 KAFKA_VERSION=$KAFKA PATH=$here/bin:$PATH
curl -sf --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused "$TOXIPROXY_ADDR/proxies" > /dev/null || exit 2
"$room/sarama.test" -test.v -test.timeout 900s -test.run "${2:-^($(paste -sd '|' "$here/tests"))\$}" > tests.log 2>&1
"$SUPPORT/go/verdicts.sh" tests.log
