#!/bin/bash
# setup.sh : the clients, and SeaweedFS
set -eu
"$COMPAT_TESTS/storage/tiering/directory/setup.sh"
room=$OTTLA_CACHE/seaweedfs-$SEAWEEDFS
[ -x "$room/bin/weed" ] && exit 0
command -v micromamba || { echo "put SeaweedFS $SEAWEEDFS at $room/bin/weed, or install micromamba, which then fetches it" >&2; exit 1; }
micromamba create --yes --quiet --prefix "$room" --override-channels --channel conda-forge "seaweedfs=$SEAWEEDFS"
