#!/bin/bash
# setup.sh : the clients, and Azurite
set -eu
"$COMPAT_TESTS/storage/tiering/directory/setup.sh"
room=$OTTLA_CACHE/azurite-$AZURITE
[ -f "$room/complete" ] && exit 0
rm -rf "$room"; mkdir -p "$room"; cd "$room"
echo '{ "private": true }' > package.json
npm install --no-audit --no-fund --ignore-scripts --save-exact "azurite@$AZURITE"
touch complete
