#!/bin/bash
# run.sh BINARY [PATTERN] : the clients outlive a restore and the death of each node
exec "$(dirname "$(readlink -f "$0")")/../run.sh" "$1" "${2:-}" deaths
