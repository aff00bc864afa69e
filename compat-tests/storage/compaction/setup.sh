#!/bin/bash
# setup.sh : what is left is read by confluent-kafka-python (CONFLUENT_KAFKA)
exec "$SUPPORT/python/setup.sh"
