#!/bin/bash
# setup.sh : the clients of `replication`, and a debug build of OTTLA_PREVIOUS_RELEASE, which must be in this clone's history.
# Prints the path of that binary.
set -eu -o pipefail
"$COMPAT_TESTS/cluster/replication/setup.sh" > /dev/null
room=$OTTLA_CACHE/ottla-$OTTLA_PREVIOUS_RELEASE
if [ ! -x "$room/ottla" ]; then
  scratch=$(mktemp -d "$OTTLA_CACHE/upgrade-XXXXXX")
  trap 'rm -rf "$scratch"' EXIT
  export CARGO_TARGET_DIR=$scratch/target CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
  git -C "$REPOSITORY" archive "$OTTLA_PREVIOUS_RELEASE" | tar -x -C "$scratch"
  env -C "$scratch" cargo build --quiet --locked --package ottla --no-default-features
  mkdir -p "$room"
  mv "$CARGO_TARGET_DIR/debug/ottla" "$room/ottla"
fi >&2
echo "$room/ottla"
