"""What someone who is no node of the cluster can send to its controller listeners without doing harm."""

import random
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import ask
import wire
from answers import cluster_ids
from cluster import Cluster
from runner import eventually, expect, only_on_ottla
from stage import shared_cluster
from wire import call

PRIVATE_KEY = 20000
FOREIGN_CLUSTER_ID = "Zm9yZWlnbi1jbHVzdGVyIQ"
STALE_EPOCH = 1 << 40
UUID = bytes(range(100, 116))
LISTENERS = [{"name": "CONTROLLER", "host": "host-253", "port": 9093}]
SOFTWARE = {"client_software_name": "cluster", "client_software_version": "1"}


@contextmanager
def unharmed() -> Iterator[Cluster]:
    cluster = shared_cluster()
    yield cluster
    for node in cluster.nodes:
        assert node.is_running() and "panicked" not in node.output(), f"{node}: {node.output()[-600:]}"
    cluster.create_topic(cluster.brokers)
    cluster.wait_until_whole()
    members = eventually(lambda: ask.quorum(cluster.brokers[0].external)).current_voters
    expect(sorted(voter.replica_id for voter in members), [node.id for node in cluster.nodes], "voters")


def expect_from_leader(cluster: Cluster, code: int, requests: dict[str, dict]) -> None:
    def check() -> None:
        address = cluster.leader().controller
        versions = {"BrokerRegistration": 3, "Fetch": 15}
        codes = {api: call(address, api, versions.get(api, 0), **body).error_code for api, body in requests.items()}
        expect(codes, dict.fromkeys(codes, code), "error codes")

    eventually(check)


def foreign_cluster_id() -> None:
    foreign = {"cluster_id": FOREIGN_CLUSTER_ID}
    voter = foreign | {"voter_id": 2, "voter_directory_id": UUID}
    requests = {
        "BrokerRegistration": foreign | {"broker_id": 9, "incarnation_id": UUID, "log_dirs": [UUID]},
        "Fetch": foreign | {"topics": [{"topic_id": (1).to_bytes(16, "big"), "partitions": [{}]}]},
        "FetchSnapshot": foreign | {"topics": [{"name": ask.METADATA_TOPIC, "partitions": [{}]}]},
        "AddRaftVoter": voter | {"voter_id": 9, "listeners": LISTENERS, "timeout_ms": 1000},
        "RemoveRaftVoter": voter,
        "UpdateRaftVoter": voter | {"listeners": LISTENERS},
    }
    with unharmed() as cluster:
        expect_from_leader(cluster, ask.INCONSISTENT_CLUSTER_ID, requests)


def stale_epochs() -> None:
    stale = {"broker_id": 2, "broker_epoch": STALE_EPOCH}
    requests = {
        "BrokerHeartbeat": stale | {"want_fence": True, "want_shut_down": True},
        "AllocateProducerIds": stale,
        "AssignReplicasToDirs": stale | {"directories": [{"id": UUID}]},
    }
    with unharmed() as cluster:
        expect_from_leader(cluster, ask.STALE_BROKER_EPOCH, requests)


def exchange(address: wire.Address, request: bytes) -> None:
    """An answer and a closed connection are both fine. Silence is not."""
    with suppress(ConnectionError):
        wire.receive_frame(wire.send(address, request))


def hollow_bodies(message: wire.Message, owner: dict) -> Iterator[dict]:
    """Yields the request with every array empty, then with one element of defaults, at each depth."""
    yield {}
    for name, field in message.fields_of(owner).items():
        if field["type"].startswith("[]") and field["type"][2].isupper():
            for inner in hollow_bodies(message, field | {"type": field["type"][2:]}):
                yield {name: [inner]}


@only_on_ottla
def empty_arrays() -> None:
    """The ids are 0 by default, which names no node. So none of these is a valid order, even with the cluster's id."""
    names = {}
    for path in wire.SCHEMAS.glob("*Request.json"):
        names[wire.Message(path.stem, 0).schema["apiKey"]] = path.stem.removesuffix("Request")
    with unharmed() as cluster:
        (id,) = cluster_ids(cluster)
        for node in (cluster.leader(), cluster.follower()):
            for api in call(node.controller, "ApiVersions", 3, **SOFTWARE).api_keys:
                for version in {api.min_version, api.max_version}:
                    message = wire.Message(f"{names[api.api_key]}Request", version)
                    own = {"cluster_id": id} if "cluster_id" in message.fields_of(message.schema) else {}
                    for body in hollow_bodies(message, message.schema):
                        request = wire.encode_request(names[api.api_key], version, **own, **body)
                        eventually(lambda: exchange(node.controller, request))


@only_on_ottla
def garbage() -> None:
    generator = random.Random(1)
    noise = [bytes([first]) + generator.randbytes(generator.choice((0, 3, 40, 500))) for first in range(256)]
    # Small numbers get further into a decoder than random bytes do.
    noise += [bytes(generator.choices((0, 0, 0, 1, 1, 2, 3, 255), k=generator.randrange(120))) for _ in range(300)]
    head = wire.header(PRIVATE_KEY, 0, is_flexible=True)
    with unharmed() as cluster:
        leader, follower = cluster.leader(), cluster.follower()
        for index, message in enumerate(noise):
            address = (leader, follower)[index % 2].controller
            eventually(lambda: exchange(address, head + wire.varint(len(message) + 1) + message + b"\0"))
        for message in noise[::20]:
            envelope = wire.encode_request("Envelope", 0, request_data=message, request_principal=message)
            for request in (message, head + message, envelope):
                eventually(lambda: exchange(leader.controller, request))


def closed_to_clients() -> None:
    with unharmed() as cluster:
        requests = [wire.header(PRIVATE_KEY, 0, is_flexible=True) + b"\1\0"]
        requests += [wire.encode_request(api, 0) for api in ("Envelope", "BrokerRegistration", "BrokerHeartbeat")]
        for request in requests:
            with suppress(ConnectionError):
                answer = wire.receive_frame(wire.send(cluster.brokers[0].external, request))
                raise AssertionError(f"API key {int.from_bytes(request[:2], 'big')} was answered: {answer}")


TESTS = {
    "stranger: a foreign cluster id is refused": foreign_cluster_id,
    "stranger: a stale broker epoch is refused": stale_epochs,
    "stranger: empty arrays in every API of the controllers harm nothing": empty_arrays,
    "stranger: garbage in the private key and in envelopes harms nothing": garbage,
    "stranger: a client listener serves none of the APIs between nodes": closed_to_clients,
}
