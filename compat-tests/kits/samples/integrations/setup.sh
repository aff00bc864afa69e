#!/bin/bash
# setup.sh : Jest, Vitest and Testcontainers, besides what the other samples need
set -eu
here=$(dirname "$(readlink -f "$0")")
"$here/../setup.sh"
"$here/containers/setup.sh"
room=$OTTLA_CACHE/kits-runners-$JEST-$VITEST-$KAFKAJS
[ -f "$room/complete" ] && exit 0
rm -rf "$room"
npm install --prefix "$room" --ignore-scripts --no-audit --no-fund "jest@$JEST" "vitest@$VITEST" "kafkajs@$KAFKAJS"
touch "$room/complete"
