#!/bin/bash
# setup.sh : what the slow pages would download, because they run without a network
set -eu
here=$(dirname "$(readlink -f "$0")")
for script in "$here"/setup-*.sh; do "$script"; done
