#!/bin/bash
# setup.sh : a Python environment with confluent-kafka, Playwright and axe. Prints its directory.
set -eu
room=$OTTLA_CACHE/console-$CONFLUENT_KAFKA-$FASTAVRO-$PLAYWRIGHT-$AXE_CORE
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"
  python3 -m venv "$room"
  "$room/bin/pip" -q --disable-pip-version-check install "confluent-kafka==$CONFLUENT_KAFKA" "fastavro==$FASTAVRO" "playwright==$PLAYWRIGHT"
  npm install --prefix "$room" --ignore-scripts --no-audit --no-fund "axe-core@$AXE_CORE"
  touch "$room/complete"
fi >&2
echo "$room"
