#!/bin/bash
# setup.sh : a librdkafka that has a share consumer, with its test runner. The tests mostly wait, so it is not optimized.
set -eu
"$SUPPORT/cluster/setup.sh"
RDKAFKA_SYS=$RDKAFKA_SYS_SHARE CFLAGS='-O0 -g0' CXXFLAGS='-O0 -g0' exec "$SUPPORT/librdkafka/setup.sh"
