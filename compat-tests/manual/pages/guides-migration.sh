# shellcheck shell=bash
# Kafka's scripts, and a stopped Kafka node. The group `billing` has read all five records of `orders`.
jvm() { exec java -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$@"; }
kafka-server-start.sh() { jvm "$KAFKA_LIBS/*" kafka.Kafka "$@"; }
tool() { ottla tools "$@" --bootstrap-server localhost:9092; }

cat > server.properties << END
node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=localhost:9093
log.dirs=kafka-data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
END
(jvm "$KAFKA_LIBS/*" kafka.tools.StorageTool format --standalone --config server.properties --cluster-id bWlncmF0aW9uLWd1aWRlIQ)
kafka-server-start.sh server.properties &
kafka=$!
until ottla healthcheck || ! kill -0 "$kafka"; do sleep 0.5; done
tool topics --create --topic orders
seq 5 | tool console-producer --topic orders
tool console-consumer --topic orders --group billing --from-beginning --max-messages 5
kill "$kafka"
# The JVM exits with 143 after SIGTERM.
wait "$kafka" || [ $? = 143 ]
