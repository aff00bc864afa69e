# shellcheck shell=bash source=/dev/null
# The cluster of the tutorial, with one record.
. examples/three-nodes/nodes.sh
start_node 1 2 3
await_node 1 2 3
ottla tools topics --bootstrap-server localhost:9091 --create --topic orders --partitions 3
echo tea | ottla tools console-producer --bootstrap-server localhost:9091 --topic orders --sync
