#!/bin/bash
# run.sh BINARY [PART]... : builds the JVM kit around the binary, and runs the samples outside the checkout. suite.py lists the parts.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
[ $# -gt 1 ] || set -- "$1" manual boot4 programs boot3 junit4
exec python3 -Bu "$here/suite.py" "$@"
