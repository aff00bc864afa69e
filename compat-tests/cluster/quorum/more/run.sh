#!/bin/bash
# run.sh kafka|BINARY [PATTERN] : the tests of clusters that take too long for CI
here=$(dirname "$(readlink -f "$0")")
exec "$here/../cluster/launch" "$here/suite.py" "$@"
