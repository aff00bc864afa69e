#!/bin/bash
# setup.sh : Testcontainers, whose types the kits' containers must fit. Prints its directory.
set -eu
node=("testcontainers@$TESTCONTAINERS_NODE" "kafkajs@$KAFKAJS" "typescript@$SAMPLE_TYPESCRIPT" "@types/node@$SAMPLE_TYPES_NODE")
# The oldest release that the kit supports, and one with Docker's new types.
go=(old@v0.35.0 new@v0.45.0)
room=$OTTLA_CACHE/kits-containers-$(sha256sum <<< "${node[*]} ${go[*]} $FRANZ_GO" | head -c 12)
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"
  npm install --prefix "$room/node" --ignore-scripts --no-audit --no-fund "${node[@]}"
  for release in "${go[@]}"; do
    folder=$room/go-${release%@*}
    mkdir "$folder"
    go -C "$folder" mod init sample
    go -C "$folder" get "github.com/twmb/franz-go/pkg/kgo@$FRANZ_GO" "github.com/testcontainers/testcontainers-go@${release#*@}"
  done
  touch "$room/complete"
fi >&2
echo "$room"
