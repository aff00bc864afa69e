#!/bin/bash
# run.sh HOST:PORT : Java's share consumer; the checks are in Share.java
set -eu
here=$(dirname "$(readlink -f "$0")") libs=$OTTLA_CACHE/java-client-$JAVA_CLIENT_NEW/libs
javac -nowarn -d "$WORK/classes" -cp "$libs/*" "$here/Share.java" "$SUPPORT/java/compat/Kit.java"
exec java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$WORK/classes:$libs/*" compat.Share "$1"
