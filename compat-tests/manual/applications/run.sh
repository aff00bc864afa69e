#!/bin/bash
# run.sh BINARY [PATTERN] : the pages that are slow, or need large downloads
set -eu
here=$(dirname "$(readlink -f "$0")")
. "$here/../../support/env"
ensure_work
# Building the image takes the binary, which a setup script lacks, and the network, which a page lacks.
if [[ guides/compose.md =~ ${2:-.} ]]; then "$REPOSITORY/deploy/image/build" --binary "$1" --output "$WORK/image.tar" >&2; fi
exec "$here/../run.sh" "$1" "${2:-}" applications
