#!/bin/bash
# setup.sh : confluent-kafka-python (CONFLUENT_KAFKA)
exec "$SUPPORT/python/setup.sh"
