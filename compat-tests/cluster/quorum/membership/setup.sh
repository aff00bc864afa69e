#!/bin/bash
# setup.sh : the clients and tools of support/cluster
exec "$SUPPORT/cluster/setup.sh"
