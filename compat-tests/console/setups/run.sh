#!/bin/bash
# run.sh BINARY [PATTERN] : the same tests in the other setups, and the slow ones
set -eu
exec "$(dirname "$(readlink -f "$0")")/../launch" suite.py "$1" "${2:-}" setups
