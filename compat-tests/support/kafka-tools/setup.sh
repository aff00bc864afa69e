#!/bin/bash
# setup.sh : compiles the Java sources into the cache, unless that was done for these sources; prints the class path
set -eu
cd "$(dirname "$(readlink -f "$0")")"
jars="$OTTLA_CACHE/kafka-$KAFKA/libs/*"
room=$OTTLA_CACHE/tools-$KAFKA-$(cat ./*.java | sha256sum | head -c 12)
if [ ! -d "$room" ]; then
  new=$(mktemp -d "$OTTLA_CACHE/tools-new-XXXXXX")
  trap 'rm -rf "$new"' EXIT
  javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC --release 25 -proc:none -d "$new" -cp "$jars" ./*.java >&2
  mv -T "$new" "$room" 2> /dev/null || [ -d "$room" ] # another run was faster
fi
echo "$room:$jars"
