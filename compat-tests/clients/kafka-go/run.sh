#!/bin/bash
# run.sh HOST:PORT : kafka-go's own tests of its type Client; those of its readers and connections depend on load
set -u
cd "$WORK" || exit 2
export COMPAT_BROKER=$1 KAFKA_VERSION=$KAFKA
# The tests of ACLs need an authorizer, and run in `with-security`.
timeout 300 "$OTTLA_CACHE/kafka-go-$KAFKA_GO/kafka-go.test" -test.v -test.timeout 290s -test.run '^TestClient' \
  -test.skip '^TestClient(Create|Describe|Delete)ACLs$' > tests.log 2>&1
exec "$SUPPORT/go/verdicts.sh" tests.log
