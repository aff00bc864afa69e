#!/bin/bash
# run.sh BINARY [PATTERN] : the slower parts of ../run.sh
exec "$(dirname "$(readlink -f "$0")")/../run.sh" "$1" "${2:-}" \
  boot2 boot3.2 kafka quarkus quarkus3.15 more-programs gradle ordinary-on-kafka boot3-on-kafka scala scala-kafka3
