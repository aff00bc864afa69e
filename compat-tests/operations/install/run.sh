#!/bin/bash
# run.sh BINARY [PATTERN] : makes a release of the binary and tries each way to install, outside the checkout.
# PATTERN picks tests by name; '^(?!cargo|the oldest rust)' leaves out those that compile Ottla.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
PATIENCE_SECONDS=90 exec "$SUPPORT/python/launch" python3 "$here/install.py" "$@"
