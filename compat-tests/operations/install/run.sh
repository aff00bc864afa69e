#!/bin/bash
# run.sh BINARY [PATTERN] : makes a release of the binary and tries each way to install, outside the checkout.
# PATTERN picks tests by name; '^(?!cargo)' leaves out those that compile Ottla.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
exec python3 -B "$here/install.py" "$1" "${2:-}"
