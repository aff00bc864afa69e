#!/bin/bash
# setup.sh : the jars of Kafka's own tests, in the cache
exec "$SUPPORT/kafka-junit/setup.sh" KitMain
