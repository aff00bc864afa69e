#!/bin/bash
# run.sh BINARY [PATTERN] : the tests of suite.py whose names match
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
python=$("$here/setup.sh")/bin/python
"$python" -m grpc_tools.protoc -I "$here" --python_out="$WORK" parcel.proto place.proto
MODULES=$WORK no_proxy='*' exec "$SUPPORT/python/launch" "$python" "$here/suite.py" "$@"
