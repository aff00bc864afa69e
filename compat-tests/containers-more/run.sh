#!/bin/bash
# run.sh BINARY|ARCHIVE.tar [PATTERN | --self-check] : Testcontainers for Node, Rust and .NET, Quarkus, compose files
here=$(dirname "$(readlink -f "$0")")
exec "$here/../containers/launch" "$here/suite.py" "$@"
