#!/bin/bash
# setup-flink.sh : what Maven downloads for guides/flink.md. Surefire fetches its parts only for a test, so a copy runs one without the kit.
set -eu
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cp -r "$REPOSITORY"/examples/{pom.xml,flink} "$copy"
sed -i '/<groupId>ottla</d' "$copy/flink/pom.xml"
echo 'class UppercaseJobTest { @org.junit.jupiter.api.Test void runs() { } }' > "$copy/flink/src/test/java/example/UppercaseJobTest.java"
mvn -q -B -f "$copy/flink" -Dmaven.repo.local="$OTTLA_CACHE/jvm-maven" -Pkit package >&2
