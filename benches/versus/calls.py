"""The few requests that the benchmark sends itself, at old versions that Kafka 4.4 still accepts."""

import socket
import time
from collections.abc import Callable

import wire


def connect(port: int, timeout_s: float, is_alive: Callable[[], bool] = lambda: True, pause_s: float = 0.0001) -> socket.socket:
    """Connects as soon as the port opens, retrying while `is_alive()` holds."""
    start_time = time.monotonic()
    while (waited_s := time.monotonic() - start_time) < timeout_s and is_alive():
        try:
            connection = socket.create_connection(("127.0.0.1", port), timeout=timeout_s)
        except OSError:
            # Asking ever more rarely leaves the cores to a broker that starts slowly.
            time.sleep(max(pause_s, waited_s / 100))
            continue
        # Connecting to a closed port in the ephemeral range can connect the socket to itself.
        if connection.getsockname() != connection.getpeername():
            return connection
        connection.close()
    raise TimeoutError(f"no broker is listening on port {port}")


def metadata_request(names: list[str] | None = None) -> bytes:
    topics = None if names is None else [{"name": name} for name in names]
    return wire.encode_request("Metadata", 4, topics=topics, allow_auto_topic_creation=False)


def api_versions(connection: socket.socket) -> None:
    """The first request of every client."""
    wire.round_trip(connection, wire.encode_request("ApiVersions", 0))


def creation_request(names: list[str], partitions: int, configs: dict[str, str] | None = None, replicas: int = 1) -> bytes:
    settings = [{"name": key, "value": value} for key, value in (configs or {}).items()]
    topics = [{"name": name, "num_partitions": partitions, "replication_factor": replicas, "configs": settings} for name in names]
    return wire.encode_request("CreateTopics", 2, topics=topics, timeout_ms=600_000)


def creation_codes(frame: bytes) -> set[int]:
    return {topic.error_code for topic in wire.decode_response("CreateTopics", 2, frame).topics}


def create(connection: socket.socket, request: bytes) -> None:
    codes = creation_codes(wire.round_trip(connection, request))
    if codes != {0}:
        raise RuntimeError(f"CreateTopics: errors {codes}")


def create_topic(port: int, name: str, partitions: int, configs: dict[str, str], replicas: int = 1) -> None:
    with connect(port, 60.0) as connection:
        create(connection, creation_request([name], partitions, configs, replicas))


def delete_topic(port: int, name: str) -> None:
    with connect(port, 60.0) as connection:
        wire.exchange(connection, "DeleteTopics", 1, topic_names=[name], timeout_ms=60_000)
