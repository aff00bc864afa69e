#!/bin/bash
# run.sh BINARY [PATTERN] : the tests whose names match
set -eu
exec "$(dirname "$(readlink -f "$0")")/launch" suite.py "$1" "${2:-}" ci
