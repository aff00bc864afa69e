"""ZooKeeper services that have Ottla's image too, but no volume or no variables."""

from clients import GREETINGS, HOST, equal, exchange, expect_records
from compose_files import compose, service, up
from podman import IMAGE, NETWORK, READY, host_file, launch, podman, run, variables, wait_until

PATH = "compose/zookeeper-brokers.yaml"
HEALTH_CHECKS = """
    nc -z localhost 32181
    echo srvr | nc localhost 32181 | grep -q 'Mode: standalone'
    echo stat | nc localhost 32181 | grep -q Zookeeper
    cub zk-ready localhost:32181 30
    zkServer.sh status
    zookeeper-shell localhost:32181 ls /
    zkCli.sh -server localhost:32181 ls /
    if zookeeper-shell localhost:2181 ls / || cub zk-ready localhost:2181 0; then exit 1; fi
    zookeeper-shell localhost:32181 ls /brokers/ids
"""


def check_brokers_with_volumes() -> None:
    zookeeper, first, _ = up(PATH, "zookeeper", "kafka-1", "kafka-2")
    equal(zookeeper.shell(HEALTH_CHECKS).splitlines()[-1], "[1, 2]")
    exchange(HOST, "kafka-2:19092", first.network())

    # Each round leaves the volume of another cluster behind.
    for _ in range(2):
        compose(PATH, "down")
        compose(PATH, "up", "--detach")
        equal([broker.exit_code() for broker in service("kafka-1") + service("kafka-2")], [1, 1])
    [search] = [line for line in service("kafka-1")[0].log().splitlines() if "docker volume ls" in line]
    [volume] = run("sh", "-c", search.replace("docker ", "podman ")).split()

    # This is the remedy that they name.
    compose(PATH, "down")
    remedy = host_file(
        f"""
        services: {{zookeeper: {{volumes: ["metadata:/var/lib/zookeeper/data"]}}}}
        volumes: {{metadata: {{external: true, name: "{volume}"}}}}
        """
    )
    compose(PATH, "--file", str(remedy), "up", "--detach")
    for broker in service("kafka-1") + service("kafka-2"):
        broker.wait_for(READY)
    expect_records(GREETINGS)
    compose(PATH, "down", "--volumes")


def check_service_without_variables() -> None:
    podman("run", "--detach", "--name=zookeeper", f"--network={NETWORK}", IMAGE)
    for command in [], ["/etc/confluent/docker/run"]:
        broker = launch(*variables(KAFKA_ZOOKEEPER_CONNECT="zookeeper:2181"), command=command)
        wait_until(lambda it=broker: "`ZOOKEEPER_CLIENT_PORT: 2181`" in it.log(), "it names the variable")
        podman("kill", "--signal=TERM", broker.name)
        wait_until(lambda it=broker: not it.inspect()["State"]["Running"], "it has ended")
        equal(broker.exit_code(), 143)
        broker.remove()
