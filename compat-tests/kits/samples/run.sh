#!/bin/bash
# run.sh BINARY [PATTERN] : packs the binary into the kits, and runs their samples outside the checkout. PATTERN picks steps by name.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
exec python3 -B "$here/suite.py" "$1" "${2:-}"
