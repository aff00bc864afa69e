#!/bin/bash
# setup.sh : everything that the samples need besides the kits. Prints its directory.
set -eu
python=("pytest==$PYTEST" "pytest-xdist==$PYTEST_XDIST" "confluent-kafka==$CONFLUENT_KAFKA")
node=("kafkajs@$KAFKAJS" "typescript@$SAMPLE_TYPESCRIPT" "@types/node@$SAMPLE_TYPES_NODE")
room=$OTTLA_CACHE/kits-$(sha256sum <<< "${python[*]} ${node[*]} $FRANZ_GO" | head -c 12)
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"; mkdir -p "$room/go"
  python3 -m venv "$room/python"
  "$room/python/bin/pip" -q --disable-pip-version-check install "${python[@]}"
  npm install --prefix "$room/node" --ignore-scripts --no-audit --no-fund "${node[@]}"
  cd "$room/go"
  go mod init sample
  go get "github.com/twmb/franz-go/pkg/kgo@$FRANZ_GO"
  # A run has a module cache of its own. These modules stay where they are, so that their builds are reused.
  go mod edit $(go list -deps -f '{{with .Module}}-replace={{.Path}}={{.Dir}}{{end}}' github.com/twmb/franz-go/pkg/kgo | sort -u)
  touch "$room/complete"
fi >&2
echo "$room"
