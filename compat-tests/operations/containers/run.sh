#!/bin/bash
# run.sh BINARY|ARCHIVE.tar [PATTERN | --self-check] : the image's contract, and Testcontainers for Java, Go and Python
here=$(dirname "$(readlink -f "$0")")
exec "$here/launch" "$here/suite.py" "$@"
