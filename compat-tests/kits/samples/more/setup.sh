#!/bin/bash
# setup.sh : Jest and Vitest, besides what the other samples need
set -eu
"$(dirname "$(readlink -f "$0")")/../setup.sh"
room=$OTTLA_CACHE/kits-runners-$JEST-$VITEST-$KAFKAJS
[ -f "$room/complete" ] && exit 0
rm -rf "$room"
npm install --prefix "$room" --ignore-scripts --no-audit --no-fund "jest@$JEST" "vitest@$VITEST" "kafkajs@$KAFKAJS"
touch "$room/complete"
