#!/bin/bash
# run.sh BINARY [PATTERN] : packs the binary into the kits, and runs their samples outside the checkout.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
exec "$SUPPORT/python/launch" python3 "$here/suite.py" "$@"
