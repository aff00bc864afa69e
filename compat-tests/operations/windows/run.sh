#!/bin/bash
# run.sh BINARY [PATTERN] : builds this checkout for Windows, and runs it under Wine. BINARY only goes into the packed release.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ROOM=$("$here/setup.sh" | tail -1) || exit 2
export ROOM PATIENCE_SECONDS=${PATIENCE_SECONDS:-600}
exec "$SUPPORT/python/launch" "$ROOM/linux/bin/python" "$here/suite.py" "$@"
