"""A compose file in which the ZooKeeper service has Ottla's image too, but no volume."""

from clients import GREETINGS, HOST, equal, exchange, expect_records
from compose_files import compose, service, up
from podman import READY, host_file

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
    [volume] = zookeeper.inspect()["Mounts"]

    compose(PATH, "down")
    compose(PATH, "up", "--detach")
    for broker in service("kafka-1") + service("kafka-2"):
        equal(broker.exit_code(), 1)
        assert "earlier volume at /var/lib/zookeeper/data" in broker.log(), broker.log()

    # This is the remedy that they name.
    compose(PATH, "down")
    remedy = host_file(
        f"""
        services: {{zookeeper: {{volumes: ["earlier:/var/lib/zookeeper/data"]}}}}
        volumes: {{earlier: {{external: true, name: "{volume["Name"]}"}}}}
        """
    )
    compose(PATH, "--file", str(remedy), "up", "--detach")
    for broker in service("kafka-1") + service("kafka-2"):
        broker.wait_for(READY)
    expect_records(GREETINGS)
    compose(PATH, "down", "--volumes")
