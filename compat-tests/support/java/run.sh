#!/bin/bash
# run.sh CLIENT HOST:PORT : compiles the checks against one version of the Java client and runs them
set -eu
here=$(dirname "$(readlink -f "$0")") libs=$OTTLA_CACHE/java-client-$1/libs
sources=("$here"/compat/*.java "$here"/checks/*.java)
for later in "$here"/since-*; do # what only later clients can do is not compiled for the others
  since=${later##*-}
  [ "$(printf '%s\n' "$since" "$1" | sort -V | head -1)" != "$since" ] || sources+=("$later"/*.java)
done
javac -nowarn -d "$WORK/classes" -cp "$libs/*" "${sources[@]}"
exec java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$WORK/classes:$libs/*" compat.Main "$2"
