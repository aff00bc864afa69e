#!/bin/bash
# setup-examples.sh : fills Maven's local repository with what examples/pom.xml needs, by building a copy
set -eu
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cp -r "$REPOSITORY/examples/." "$copy"
mvn -q -B -f "$copy" package >&2
