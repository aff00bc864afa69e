#!/bin/bash
# run.sh BINARY [PATTERN] : makes a release of the binary and tries each way to install, outside the checkout.
# PATTERN picks tests by name; '^(?!cargo)' leaves out those that compile Ottla.
home=$(dirname "$(readlink -f "$0")")
set -a
. "$home/../versions"
OTTLA_CACHE=${OTTLA_CACHE:-$HOME/.cache/ottla-compat}
exec python3 -B "$home/install.py" "$1" "${2:-}"
