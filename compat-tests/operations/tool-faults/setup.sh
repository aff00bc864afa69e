#!/bin/bash
# setup.sh : confluent-kafka, and the host of Kafka's tools
set -eu
"$SUPPORT/python/setup.sh"
"$SUPPORT/kafka-tools/setup.sh" > /dev/null
