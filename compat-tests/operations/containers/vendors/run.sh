#!/bin/bash
# run.sh BINARY|ARCHIVE.tar [PATTERN | --self-check] : Testcontainers for Node, Rust and .NET, Quarkus, compose files,
# and the vendors' and modules' ways to turn on SASL and TLS
here=$(dirname "$(readlink -f "$0")")
exec "$(dirname "$here")/launch" "$here/suite.py" "$@"
