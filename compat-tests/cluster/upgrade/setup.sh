#!/bin/bash
# setup.sh : the clients of `replication`, and a debug build of each of OTTLA_RELEASES, whose commits must be in this clone's history.
# Prints a line for each: its version and its path.
set -eu -o pipefail
"$COMPAT_TESTS/cluster/replication/setup.sh" > /dev/null
scratch=$(mktemp -d "$OTTLA_CACHE/upgrade-XXXXXX")
trap 'rm -rf "$scratch"' EXIT
# The releases share the builds of the dependencies that they have in common.
export CARGO_TARGET_DIR=$scratch/target CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
for release in ${OTTLA_RELEASES//,/ }; do
  commit=${release#*:}
  room=$OTTLA_CACHE/ottla-$commit
  if [ ! -x "$room/ottla" ]; then
    mkdir -p "$room" "$scratch/$commit"
    # With the commit's time on its files, Cargo would take the build of the release before for this one's.
    git -C "$REPOSITORY" archive "$commit" | tar -x --touch -C "$scratch/$commit"
    env -C "$scratch/$commit" cargo build --quiet --locked --package ottla --no-default-features
    cp "$CARGO_TARGET_DIR/debug/ottla" "$room/part"
    mv "$room/part" "$room/ottla"
  fi >&2
  echo "${release%:*} $room/ottla"
done
