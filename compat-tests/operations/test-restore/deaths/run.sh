#!/bin/bash
# run.sh BINARY : the clients outlive a restore and the death of each node
exec "$(dirname "$(readlink -f "$0")")/../run.sh" "$1" death
