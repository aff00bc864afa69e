#!/bin/bash
# setup.sh : the clients and their tests, the same as for their own suites
set -eu
"$SUPPORT/librdkafka/setup.sh"
for client in kafka-python franz-go/kgo kafka-go confluent-kafka-go; do "$COMPAT_TESTS/clients/$client/setup.sh"; done
