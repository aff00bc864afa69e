#!/bin/bash
# run.sh BINARY [PATTERN] : the kits under xdist, Jest and Vitest, their containers, and a release for all platforms.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
MODULES=$here/.. exec "$SUPPORT/python/launch" python3 "$here/integrations.py" "$@"
