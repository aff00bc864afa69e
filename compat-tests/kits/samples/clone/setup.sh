#!/bin/bash
# setup.sh : uv and pnpm
set -eu
room=$OTTLA_CACHE/kits-installers-$UV_VERSION-$PNPM_VERSION
[ -f "$room/complete" ] && exit 0
rm -rf "$room"
python3 -m venv "$room"
"$room/bin/pip" -q --disable-pip-version-check install "uv==$UV_VERSION"
npm install --global --prefix "$room" --ignore-scripts --no-audit --no-fund "pnpm@$PNPM_VERSION"
# This puts the native program in the place of a stand-in that only a shell can run.
node "$room/lib/node_modules/pnpm/install.js"
touch "$room/complete"
