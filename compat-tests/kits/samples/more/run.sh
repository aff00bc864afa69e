#!/bin/bash
# run.sh BINARY [PATTERN] : the kits under xdist, Jest and Vitest, and a release for three platforms.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
MODULES=$here/.. exec "$SUPPORT/python/launch" python3 "$here/more.py" "$@"
