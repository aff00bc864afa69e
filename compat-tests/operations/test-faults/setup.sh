#!/bin/bash
# setup.sh : builds the programs in clients/, and prints their directory
exec "$SUPPORT/three-clients/setup.sh" "$(dirname "$(readlink -f "$0")")/clients"
