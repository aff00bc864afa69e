#!/bin/bash
# run.sh BINARY [PATTERN] : the sample ../jvm/image, beside an engine of its own that has the binary's image
here=$(dirname "$(readlink -f "$0")")
OTTLA_BINARY=$(readlink -f "$1") exec "$here/../../operations/containers/launch" "$here/../jvm/suite.py" "$1" "${2:-}" image
