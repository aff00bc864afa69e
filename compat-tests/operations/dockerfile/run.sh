#!/bin/bash
# run.sh BINARY [PATTERN] : builds the Dockerfile, and compares its image with the one that deploy/image/build makes around the binary
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
BASE_ARCHIVE=$("$here/setup.sh")
export BASE_ARCHIVE
exec "$SUPPORT/python/launch" python3 "$here/suite.py" "$@"
