#!/bin/bash
# run.sh BINARY [PATTERN] : installs the kits from a clone, by the commands of docs/reference/kits.md
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
MODULES=$here/.. exec "$SUPPORT/python/launch" python3 "$here/clone.py" "$@"
