#!/bin/bash
# run.sh BINARY [PATTERN] : the scenarios of suite.py whose names match
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
. "$SUPPORT/registry/start.sh"
python=$("$here/setup.sh")/bin/python
export PYTHONPATH=$WORK:$PYTHONPATH
"$python" -m grpc_tools.protoc -I "$here/schemas" --python_out="$WORK" --descriptor_set_out="$WORK/descriptors" --include_imports \
  order.proto customer.proto
"$python" -B "$here/suite.py" "${2:-}"
