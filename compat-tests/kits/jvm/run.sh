#!/bin/bash
# run.sh BINARY [PATTERN [PART]...] : builds the JVM kit around the binary, and runs the samples outside the checkout.
# suite.py lists the parts.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
[ $# -gt 2 ] || set -- "${1:-}" "${2:-}" manual boot4 programs boot3 junit4
exec "$SUPPORT/python/launch" python3 "$here/suite.py" "$@"
