#!/bin/bash
# setup.sh : a Python environment with confluent-kafka, in the cache
exec "$SUPPORT/python/setup.sh"
