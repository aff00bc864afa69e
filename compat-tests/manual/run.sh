#!/bin/bash
# run.sh BINARY [PATTERN | --self-check] : the pages of the manual whose paths match
set -eu
here=$(dirname "$(readlink -f "$0")")
. "$here/../support/env"
exec "$SUPPORT/python/launch" "$("$here/setup.sh")/bin/python" "$here/suite.py" "$@"
