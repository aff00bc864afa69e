#!/bin/bash
# run.sh BINARY : the sample ../jvm/image, beside an engine of its own that has the binary's image
here=$(dirname "$(readlink -f "$0")")
exec "$here/../../operations/containers/launch" "$here/../jvm/suite.py" "$1" "$(readlink -f "$1")" image
