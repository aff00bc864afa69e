#!/bin/bash
# run.sh BINARY [PATTERN] : builds this checkout for the other platforms, and runs other suites on those builds.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
exec "$SUPPORT/python/launch" python3 "$here/suite.py" "$@"
