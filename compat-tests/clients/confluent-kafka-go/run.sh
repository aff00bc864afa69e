#!/bin/bash
# run.sh HOST:PORT : confluent-kafka-go's own integration tests; they read their settings from a file beside them
set -u
cd "$WORK" || exit 2
cat > testconf.json <<JSON
{ "Brokers": "$1", "TopicName": "compat-go", "GroupID": "compat-go", "PerfMsgCount": 10000, "PerfMsgSize": 100,
  "Config": ["api.version.request=true"] }
JSON
# TestAdminACLs needs an authorizer, and runs in `with-security`.
timeout 490 "$OTTLA_CACHE/confluent-kafka-go-$CONFLUENT_KAFKA_GO/integration.test" -test.v -test.timeout 480s \
  -test.run TestIntegration -test.skip '^TestIntegration$/^TestAdminACLs$' > tests.log 2>&1
exec "$SUPPORT/go/verdicts.sh" tests.log
