#!/bin/bash
# setup.sh : the clients of `replication`, and Ottla as of the commit OTTLA_BEFORE_REPLICATION, which must be in this
# clone's history. Prints the path of that binary.
set -eu -o pipefail
"$COMPAT_TESTS/cluster/replication/setup.sh" > /dev/null
room=$OTTLA_CACHE/ottla-$OTTLA_BEFORE_REPLICATION
if [ ! -x "$room/ottla" ]; then
  rm -rf "$room"; mkdir -p "$room/source"
  git -C "$REPOSITORY" archive "$OTTLA_BEFORE_REPLICATION" | tar -x -C "$room/source"
  (cd "$room/source" && CARGO_TARGET_DIR=target CARGO_INCREMENTAL=0 cargo build --quiet --locked --no-default-features)
  mv "$room/source/target/debug/ottla" "$room"
  rm -rf "$room/source"
fi >&2
echo "$room/ottla"
