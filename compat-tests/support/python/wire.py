"""Sends single requests, encoded by Kafka's own JSON schemas. Field names are the schemas', in snake_case.

A request is a dictionary in which omitted fields have their defaults. A response is an object with attributes."""

import io
import json
import os
import re
import socket
import struct
import subprocess
from functools import cache
from pathlib import Path
from types import SimpleNamespace

Address = tuple[str, int]

# A benchmark is started without the variables of support/env.
PRINT_LIBS = ["bash", "-c", '. "$0"; printf %s "$KAFKA_LIBS"', Path(__file__).resolve().parents[1] / "env"]
SCHEMAS = Path(os.environ.get("KAFKA_LIBS") or subprocess.check_output(PRINT_LIBS, text=True)).parent / "schemas/clients/common/message"
NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d"}
TIMEOUT_SECONDS = 10


def includes(versions: str | None, version: int) -> bool:
    if versions in (None, "none"):
        return False
    first, _, last = versions.rstrip("+").partition("-")
    return int(first) <= version and (versions.endswith("+") or version <= int(last or first))


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(source: io.BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(source) << 7


def read_number(source: io.BytesIO, code: str) -> int:
    return struct.unpack(f">{code}", source.read(struct.calcsize(code)))[0]


def read_tags(source: io.BytesIO) -> dict[int, bytes]:
    return {read_varint(source): source.read(read_varint(source)) for _ in range(read_varint(source))}


@cache
class Message:
    """One version of a request or response."""

    def __init__(self, name: str, version: int) -> None:
        if not SCHEMAS.is_dir():
            raise RuntimeError(f"{SCHEMAS} is missing; run: compat-tests/setup restart")
        self.schema = json.loads(re.sub(r"(?m)^\s*//.*", "", (SCHEMAS / f"{name}.json").read_text()))
        self.version = version
        self.is_flexible = includes(self.schema.get("flexibleVersions"), version)
        self.structs = {struct["name"]: struct for struct in self.schema.get("commonStructs", [])}
        self.fields_by_owner: dict[tuple[str, str], dict[str, dict]] = {}

    def fields_of(self, owner: dict) -> dict[str, dict]:
        key = owner["name"], owner["type"]
        if key not in self.fields_by_owner:
            fields = (owner if "fields" in owner else self.structs[owner["type"]])["fields"]
            present = (field for field in fields if includes(field["versions"], self.version))
            self.fields_by_owner[key] = {re.sub(r"(?<=.)(?=[A-Z])", "_", field["name"]).lower(): field for field in present}
        return self.fields_by_owner[key]

    def default_of(self, field: dict) -> object:
        kind, default = field["type"], str(field.get("default", ""))
        if default == "null":
            return None
        if kind in NUMBERS:
            return default == "true" if kind == "bool" else int(default or "0", 0)
        empty = {"string": default, "uuid": bytes(16), "bytes": b"", "records": b""}
        return [] if kind.startswith("[]") else empty.get(kind, {})

    def encode_length(self, length: int, code: str) -> bytes:
        return varint(length + 1) if self.is_flexible else struct.pack(f">{code}", length)

    def encode(self, field: dict, value) -> bytes:
        kind = field["type"]
        if kind in NUMBERS:
            return struct.pack(f">{NUMBERS[kind]}", value)
        if kind == "uuid":
            return value
        if kind[0].isupper() and field.get("default") == "null" and "tag" not in field:
            # A byte says whether this structure is there.
            return b"\xff" if value is None else b"\1" + self.encode(field | {"default": ""}, value)
        if value is None:
            return self.encode_length(-1, "h" if kind == "string" else "i")
        if kind == "string":
            return self.encode_length(len(value.encode()), "h") + value.encode()
        if kind in ("bytes", "records"):
            return self.encode_length(len(value), "i") + value
        if kind.startswith("[]"):
            element = field | {"type": kind[2:], "default": ""}
            return self.encode_length(len(value), "i") + b"".join(self.encode(element, one) for one in value)
        fields, plain, tagged = self.fields_of(field), b"", []
        if unknown := value.keys() - fields.keys():
            raise KeyError(f"{field['name']} has no {unknown}")
        for name, inner in fields.items():
            if "tag" not in inner:
                plain += self.encode(inner, value[name] if name in value else self.default_of(inner))
            elif name in value:
                data = self.encode(inner, value[name])
                tagged.append(varint(inner["tag"]) + varint(len(data)) + data)
        return plain + (varint(len(tagged)) + b"".join(sorted(tagged)) if self.is_flexible else b"")

    def decode(self, field: dict, source: io.BytesIO):
        kind = field["type"]
        if kind in NUMBERS:
            return read_number(source, NUMBERS[kind])
        if kind == "uuid":
            return source.read(16)
        if kind in ("string", "bytes", "records") or kind.startswith("[]"):
            length = read_varint(source) - 1 if self.is_flexible else read_number(source, "ih"[kind == "string"])
            if length < 0:
                return None
            if kind.startswith("[]"):
                return [self.decode(field | {"type": kind[2:]}, source) for _ in range(length)]
            return source.read(length).decode() if kind == "string" else source.read(length)
        fields = self.fields_of(field)
        values = {name: None if "tag" in inner else self.decode(inner, source) for name, inner in fields.items()}
        tags = read_tags(source) if self.is_flexible else {}
        for name, inner in fields.items():
            if inner.get("tag") in tags:
                values[name] = self.decode(inner, io.BytesIO(tags[inner["tag"]]))
        return SimpleNamespace(**values)


def header(key: int, version: int, is_flexible: bool) -> bytes:
    return struct.pack(">hhih", key, version, 1, 7) + b"cluster" + bytes(is_flexible)


def encode_request(api: str, version: int, /, **fields) -> bytes:
    request = Message(f"{api}Request", version)
    return header(request.schema["apiKey"], version, request.is_flexible) + request.encode(request.schema, fields)


def decode_response(api: str, version: int, frame: bytes) -> SimpleNamespace:
    response = Message(f"{api}Response", version)
    source = io.BytesIO(frame[4:])
    if response.is_flexible and api != "ApiVersions":
        read_tags(source)
    return response.decode(response.schema, source)


def framed(request: bytes) -> bytes:
    return struct.pack(">i", len(request)) + request


def read_exactly(connection: socket.socket, size: int) -> bytes:
    data = bytearray()
    while len(data) < size:
        chunk = connection.recv(size - len(data))
        if not chunk:
            raise ConnectionResetError("the node closed the connection")
        data += chunk
    return bytes(data)


def read_frame(connection: socket.socket) -> bytes:
    return read_exactly(connection, int.from_bytes(read_exactly(connection, 4), "big"))


def round_trip(connection: socket.socket, request: bytes) -> bytes:
    """Neither encodes nor decodes, so that a benchmark can leave both out of its time."""
    connection.sendall(framed(request))
    return read_frame(connection)


def exchange(connection: socket.socket, api: str, version: int, /, **fields) -> SimpleNamespace:
    """Like `call`, on a connection that stays open."""
    return decode_response(api, version, round_trip(connection, encode_request(api, version, **fields)))


def send(address: Address, request: bytes) -> socket.socket:
    connection = socket.create_connection(address, TIMEOUT_SECONDS)
    connection.sendall(framed(request))
    return connection


def receive_frame(connection: socket.socket) -> bytes:
    """Reads one response and closes the connection."""
    with connection:
        return read_frame(connection)


def receive(connection: socket.socket, api: str, version: int) -> SimpleNamespace:
    return decode_response(api, version, receive_frame(connection))


def call(address: Address, api: str, version: int, /, **fields) -> SimpleNamespace:
    return receive(send(address, encode_request(api, version, **fields)), api, version)
