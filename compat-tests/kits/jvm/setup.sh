#!/bin/bash
# setup.sh : what the kit is compiled against and what the samples depend on, in the cache
exec python3 -B "$(dirname "$(readlink -f "$0")")/samples.py" boot3 boot4
