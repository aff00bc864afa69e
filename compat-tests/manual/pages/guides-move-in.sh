# shellcheck shell=bash
# An Ottla node stands in for the old cluster. The group `billing` has read three of the five records of `orders`.
ottla --ephemeral --http-port 0 &
old_cluster=$!
until ottla healthcheck || ! kill -0 "$old_cluster"; do sleep 0.1; done
tool() { ottla tools "$@" --bootstrap-server localhost:9092; }
tool topics --create --topic orders
seq 5 | tool console-producer --topic orders
tool consumer-groups --group billing --topic orders --reset-offsets --to-offset 3 --execute
