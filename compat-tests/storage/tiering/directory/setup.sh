#!/bin/bash
# setup.sh : librdkafka and Kafka's tools
"$SUPPORT/python/setup.sh" && "$SUPPORT/kafka-tools/setup.sh"
