#!/bin/bash
# run.sh BINARY [PATTERN] : confluent-kafka-go's own test of its registry client. Its other registry tests only talk to a mock.
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
. "$SUPPORT/registry/start.sh"
room=$OTTLA_CACHE/registry-go-tests-$REGISTRY_CLIENT_GO
mkdir -p "$WORK/kafka" "$WORK/schemaregistry/test"; cd "$WORK/schemaregistry"
cp -r "$room/avro" test
echo "{ \"SchemaRegistryURL\": \"$SR_URL\" }" > ../kafka/testconf.json
"$room/client.test" -test.v -test.timeout 120s -test.run '^TestClient$' > tests.log 2>&1 || cat tests.log >&2
"$SUPPORT/go/verdicts.sh" tests.log
# Without its settings the test passes on the mock, so this looks for the level that it leaves behind.
config=$(curl -sS "$SR_URL/config")
if [[ $config == *'"NONE"'* ]]; then echo "PASS the-test-reached-ottla"; else echo "FAIL the-test-reached-ottla -- $config"; fi
