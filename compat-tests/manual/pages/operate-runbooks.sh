# shellcheck shell=bash source=/dev/null
# One cluster with a fault for each runbook.
. examples/three-nodes/nodes.sh
tool() { ottla tools "$1" --bootstrap-server localhost:9091 "${@:2}"; }
overwrite() { printf XXXX | dd of="$1" bs=1 seek="$2" conv=notrunc; }
export KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS=1 KAFKA_LOG_SEGMENT_DELETE_DELAY_MS=0

# The page has its own mount namespace.
mkdir -p nodes/4
mount -t tmpfs -o size=8m tmpfs nodes/4
start_node 1 2 3
await_node 1 2 3
tool topics --create --topic orders
tool topics --create --topic visits --replica-assignment 3
tool topics --create --topic audit --replica-assignment 1
for topic in orders visits audit audit; do echo tea | tool console-producer --topic $topic --sync; done

# A transaction stays open. Its coordinator still knows it, so find-hanging does not list it.
tool topics --create --topic payments --replica-assignment 1
python - <<'END'
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "localhost:9091", "transactional.id": "till", "transaction.timeout.ms": 900_000})
producer.init_transactions()
producer.begin_transaction()
producer.produce("payments", "tea")
producer.flush()
END

# The first batch of `audit` is corrupt.
stop_node 1
overwrite nodes/1/audit-0/00000000000000000000.log 66
start_node 1 4
await_node 1 4
tool console-consumer --topic audit --partition 0 --offset 0 --timeout-ms 60000 &
until grep -q 'no other replica supplies them' nodes/1.log; do sleep 0.2; done

# The only replica of `visits` is lost.
kill_node 3
rm -r nodes/3
start_node 3
until curl -fs localhost:9663/health; do sleep 0.2; done

# `clicks` fills the disk of node 4, so its last records fail.
tool topics --create --topic views --replica-assignment 4
tool topics --create --topic clicks --replica-assignment 4
printf '%0100000d\n' {1..78} | tool console-producer --topic clicks --producer-property acks=1 --producer-property retries=0 || true
until grep -q 'log directory is full' nodes/4.log; do sleep 0.2; done

# The metadata log of node 2 is corrupt.
stop_node 2
overwrite nodes/2/__ottla_metadata/quorum.log 200
{ ottla --config examples/three-nodes/2.properties 2>&1 || true; } | grep 'is corrupt at byte'
