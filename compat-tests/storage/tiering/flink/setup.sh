#!/bin/bash
# setup.sh : librdkafka and Flink
"$SUPPORT/python/setup.sh" && "$COMPAT_TESTS/clients/flink/jobs/setup.sh"
