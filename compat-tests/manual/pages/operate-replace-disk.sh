# shellcheck shell=bash source=/dev/null
# The broker 4 and the voter 3 have died with their disks. Both had a replica of `orders`.
. examples/three-nodes/nodes.sh
start_node 1 2 3 4
await_node 1 2 3 4
ottla tools topics --bootstrap-server localhost:9091 --create --topic orders --replica-assignment 4:3:2:1
echo tea | ottla tools console-producer --bootstrap-server localhost:9091 --topic orders --sync
kill_node 3 4
rm -r nodes/3 nodes/4
