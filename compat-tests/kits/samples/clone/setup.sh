#!/bin/bash
# setup.sh : uv and pnpm
set -eu
room=$OTTLA_CACHE/kits-installers-$UV_VERSION-$PNPM_VERSION
[ -f "$room/complete" ] && exit 0
rm -rf "$room"
python3 -m venv "$room"
"$room/bin/pip" -q --disable-pip-version-check install "uv==$UV_VERSION"
npm install --global --prefix "$room" --ignore-scripts --no-audit --no-fund "pnpm@$PNPM_VERSION"
touch "$room/complete"
