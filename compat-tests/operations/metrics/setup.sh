#!/bin/bash
# setup.sh : the load is made by confluent-kafka-python (CONFLUENT_KAFKA)
exec "$SUPPORT/python/setup.sh"
