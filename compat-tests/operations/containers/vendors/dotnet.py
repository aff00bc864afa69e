"""What Testcontainers for .NET 4.13 asks of the engine, replayed without the module."""

from dataclasses import dataclass

from modules import use_and_restart
from podman import host_file, launch, podman, variables

SCRIPT = "/testcontainers.sh"
# The controller's listener and voters are set in the ZooKeeper mode too.
VARIABLES = variables(
    CLUSTER_ID="4L6g3nShT-eMCtK--X86sw",
    KAFKA_BROKER_ID="1",
    KAFKA_CONTROLLER_QUORUM_VOTERS="1@localhost:9094",
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS="0",
    KAFKA_INTER_BROKER_LISTENER_NAME="BROKER",
    KAFKA_LISTENERS="PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094",
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=str(2**63 - 1),
    KAFKA_NODE_ID="1",
    KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS="1",
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR="1",
    KAFKA_TRANSACTION_STATE_LOG_MIN_ISR="1",
    KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR="1",
)


@dataclass(frozen=True)
class Consensus:
    variables: list[str]
    preparation: str
    ready_line: str


KRAFT = Consensus(
    variables(KAFKA_CONTROLLER_LISTENER_NAMES="CONTROLLER", KAFKA_PROCESS_ROLES="broker,controller"),
    "",
    "Transitioning from RECOVERY to RUNNING",
)
ZOOKEEPER = Consensus(
    variables(KAFKA_ZOOKEEPER_CONNECT="localhost:2181"),
    """echo '' > /etc/confluent/docker/ensure
    echo 'clientPort=2181' > zookeeper.properties
    echo 'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties
    echo 'dataLogDir=/var/lib/zookeeper/log' >> zookeeper.properties
    zookeeper-server-start zookeeper.properties &""",
    "[KafkaServer id=1] started",
)


def replay(start_script: str, consensus: Consensus) -> None:
    options = ['--entrypoint=["/bin/sh", "-c"]', "--publish=19092:9092"]
    command = [f"while [ ! -f {SCRIPT} ]; do sleep 0.1; done; {SCRIPT}"]
    kafka = launch(*options, *VARIABLES, *consensus.variables, command=command)
    # The comma at the end is the module's.
    script = host_file(f"""#!/bin/bash
        {consensus.preparation}
        export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:19092,BROKER://{kafka.address()}:9093,
        exec {start_script}""")
    podman("cp", script, f"{kafka.name}:{SCRIPT}")
    kafka.wait_for(consensus.ready_line)
    use_and_restart(kafka, "127.0.0.1:19092", "kafka:9093")
    kafka.stop()
