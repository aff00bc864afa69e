#!/bin/bash
# setup.sh : the same tests as for one broker, and what ../cluster needs to start nodes
set -eu
here=$(dirname "$(readlink -f "$0")")
"$here/../cluster/setup.sh"
"$here/../clients/franz-go-kgo/setup.sh"
