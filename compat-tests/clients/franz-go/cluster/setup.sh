#!/bin/bash
# setup.sh : the same tests as for one broker, and what support/cluster needs to start nodes
set -eu
"$SUPPORT/cluster/setup.sh"
"$COMPAT_TESTS/clients/franz-go/kgo/setup.sh"
