#!/bin/bash
# run.sh BINARY [PATTERN] : the pages that are slow, or need large downloads
exec "$(dirname "$(readlink -f "$0")")/../run.sh" "$1" "${2:-}" more
