#!/bin/bash
# run.sh kafka|BINARY [PATTERN | --self-check] : clusters of several processes under real faults
here=$(dirname "$(readlink -f "$0")")
exec "$here/launch" "$here/suite.py" "$@"
