#!/bin/bash
# setup.sh : the clients of `replication`, and Ottla as of the commits OTTLA_BEFORE_REPLICATION and OTTLA_PREVIOUS_RELEASE,
# which must be in this clone's history. Prints the paths of those binaries, one per line.
set -eu -o pipefail
"$COMPAT_TESTS/cluster/replication/setup.sh" > /dev/null
for commit in "$OTTLA_BEFORE_REPLICATION" "$OTTLA_PREVIOUS_RELEASE"; do
  room=$OTTLA_CACHE/ottla-$commit
  if [ ! -x "$room/ottla" ]; then
    rm -rf "$room"; mkdir -p "$room/source"
    git -C "$REPOSITORY" archive "$commit" | tar -x -C "$room/source"
    (cd "$room/source" && CARGO_TARGET_DIR=target CARGO_INCREMENTAL=0 cargo build --quiet --locked --no-default-features)
    mv "$room/source/target/debug/ottla" "$room"
    rm -rf "$room/source"
  fi >&2
  echo "$room/ottla"
done
