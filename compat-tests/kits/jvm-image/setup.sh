#!/bin/bash
# setup.sh : what the sample depends on, in the cache
exec python3 -B "$(dirname "$(readlink -f "$0")")/../jvm/samples.py" boot4
