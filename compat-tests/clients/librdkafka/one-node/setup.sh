#!/bin/bash
# setup.sh : librdkafka with its own test runner
exec "$SUPPORT/librdkafka/setup.sh"
