"""Encodes the few requests that the benchmark sends itself, at old versions that Kafka 4.4 still
accepts."""

import socket
import struct
import time

FETCH, LIST_OFFSETS, METADATA, API_VERSIONS, CREATE_TOPICS, DELETE_TOPICS = 1, 2, 3, 18, 19, 20
PRODUCE, DESCRIBE_QUORUM = 0, 55


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def array(items):
    return struct.pack(">i", len(items)) + b"".join(items)


def connect(port, timeout_s, is_alive=lambda: True, pause_s=0.0001):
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


def call(connection, key, version, body):
    """Sends a request and returns the response body."""
    connection.sendall(frame(key, version, body))
    return read_response(connection)


def frame(key, version, body):
    request = struct.pack(">hhi", key, version, 1) + text("versus") + body
    return struct.pack(">i", len(request)) + request


def read_response(connection):
    """Returns the body of the next response."""
    size = struct.unpack(">i", receive(connection, 4))[0]
    return receive(connection, size)[4:]


def receive(connection, size):
    data = bytearray()
    while len(data) < size:
        chunk = connection.recv(size - len(data))
        if not chunk:
            raise ConnectionError("the broker closed the connection")
        data += chunk
    return bytes(data)


def metadata(port, timeout_s, is_alive):
    """Waits for the first Metadata response (v4, all topics)."""
    with connect(port, timeout_s, is_alive) as connection:
        return call(connection, METADATA, 4, struct.pack(">i?", -1, False))


def api_versions(connection):
    """Sends ApiVersions v0, the first request of every client."""
    return call(connection, API_VERSIONS, 0, b"")


def offset_at(connection, topic, timestamp):
    """Returns the first offset of partition 0 at or after `timestamp` (ListOffsets v1)."""
    body = struct.pack(">ii", -1, 1) + text(topic) + struct.pack(">iiq", 1, 0, timestamp)
    response = call(connection, LIST_OFFSETS, 1, body)
    code, _, offset = struct.unpack_from(">hqq", response, 14 + len(topic))
    if code != 0:
        raise RuntimeError(f"ListOffsets of {topic} at {timestamp}: error {code}")
    return offset


def fetch_base_offset(connection, topic, offset, bytes_max):
    """Fetches partition 0 from `offset` (v4) and returns the base offset of the first batch."""
    body = (
        struct.pack(">iiiibi", -1, 500, 1, bytes_max, 0, 1)
        + text(topic)
        + struct.pack(">iiqi", 1, 0, offset, bytes_max)
    )
    response = call(connection, FETCH, 4, body)
    code = struct.unpack_from(">h", response, 18 + len(topic))[0]
    size = struct.unpack_from(">i", response, 40 + len(topic))[0]
    if code != 0 or size < 8:
        raise RuntimeError(f"Fetch of {topic} from {offset}: error {code}, {size} bytes")
    return struct.unpack_from(">q", response, 44 + len(topic))[0]


def create_topic(port, name, partitions, configs, replicas=1):
    topic = text(name) + struct.pack(">ihii", partitions, replicas, 0, len(configs))
    topic += b"".join(text(key) + text(value) for key, value in configs.items())
    body = struct.pack(">i", 1) + topic + struct.pack(">i?", 60_000, False)
    with connect(port, 60.0) as connection:
        response = call(connection, CREATE_TOPICS, 2, body)
    code = struct.unpack_from(">h", response, 4 + 4 + 2 + len(name))[0]
    if code != 0:
        raise RuntimeError(f"topic {name} could not be created: error {code}")


def create_topics(connection, names, partitions):
    """Creates topics without configs in one request (v2), and returns their error codes."""
    body = array([text(name) + struct.pack(">ihii", partitions, 1, 0, 0) for name in names])
    response = call(connection, CREATE_TOPICS, 2, body + struct.pack(">i?", 600_000, False))
    codes, position = [], 8
    for _ in names:
        position += 2 + struct.unpack_from(">h", response, position)[0]
        code, message_len = struct.unpack_from(">hh", response, position)
        codes.append(code)
        position += 4 + max(message_len, 0)
    return codes


def delete_topic(port, name):
    body = struct.pack(">i", 1) + text(name) + struct.pack(">i", 60_000)
    with connect(port, 60.0) as connection:
        call(connection, DELETE_TOPICS, 1, body)
