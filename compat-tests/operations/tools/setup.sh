#!/bin/bash
# setup.sh : the JVM in which Kafka's tools run
exec "$SUPPORT/kafka-tools/setup.sh"
