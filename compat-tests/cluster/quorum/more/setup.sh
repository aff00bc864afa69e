#!/bin/bash
# setup.sh : the clients and tools of ../cluster
exec "$(dirname "$(readlink -f "$0")")/../cluster/setup.sh"
