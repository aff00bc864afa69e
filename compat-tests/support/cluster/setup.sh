#!/bin/bash
# setup.sh : Kafka's tools, and the three clients with the programs in clients/. Prints the directory of those programs.
set -eu
"$SUPPORT/kafka-tools/setup.sh" > /dev/null
exec "$SUPPORT/three-clients/setup.sh" "$(dirname "$(readlink -f "$0")")/clients"
