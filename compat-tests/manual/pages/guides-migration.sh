# shellcheck shell=bash
# Kafka's scripts, and a stopped Kafka node. The group `billing` has read all five records of `orders`, of which two are deleted.
jvm() { exec java -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$@"; }
kafka-server-start.sh() { jvm "$KAFKA_LIBS/*" kafka.Kafka "$@"; }
connect-mirror-maker.sh() { jvm "$OTTLA_CACHE/connect-$KAFKA_CONNECT/libs/*" org.apache.kafka.connect.mirror.MirrorMaker "$@"; }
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
echo '{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":2}]}' > deletion.json
tool delete-records --offset-json-file deletion.json
kill "$kafka"
# The JVM exits with 143 after SIGTERM.
wait "$kafka" || [ $? = 143 ]
