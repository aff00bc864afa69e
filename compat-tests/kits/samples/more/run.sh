#!/bin/bash
# run.sh BINARY [PATTERN] : the kits under xdist, Jest and Vitest, and a release for three platforms. PATTERN picks steps by name.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
PYTHONPATH=$here/.. exec python3 -B "$here/more.py" "$1" "${2:-}"
