#!/bin/bash
# setup.sh : the clients and their tests, the same as for their own suites
set -eu
for client in librdkafka kafka-python franz-go-kgo kafka-go confluent-kafka-go; do "$(dirname "$0")/../$client/setup.sh"; done
