"""Sends single requests, encoded by Kafka's own JSON schemas. Field names are the schemas', in snake_case.

A request is a dictionary in which omitted fields have their defaults. A response is an object with attributes."""

import io
import json
import os
import re
import socket
import struct
from functools import cache
from pathlib import Path
from types import SimpleNamespace

Address = tuple[str, int]

SCHEMAS = Path(os.environ["KAFKA_LIBS"]).parent / "schemas/clients/common/message"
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
        self.schema = json.loads(re.sub(r"(?m)^\s*//.*", "", (SCHEMAS / f"{name}.json").read_text()))
        self.version = version
        self.is_flexible = includes(self.schema.get("flexibleVersions"), version)
        self.structs = {struct["name"]: struct for struct in self.schema.get("commonStructs", [])}

    def fields_of(self, owner: dict) -> dict[str, dict]:
        fields = (owner if "fields" in owner else self.structs[owner["type"]])["fields"]
        present = (field for field in fields if includes(field["versions"], self.version))
        return {re.sub(r"(?<=.)(?=[A-Z])", "_", field["name"]).lower(): field for field in present}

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
        if value is None:
            return self.encode_length(-1, "h" if kind == "string" else "i")
        if kind == "string":
            return self.encode_length(len(value.encode()), "h") + value.encode()
        if kind in ("bytes", "records"):
            return self.encode_length(len(value), "i") + value
        if kind.startswith("[]"):
            element = field | {"type": kind[2:]}
            return self.encode_length(len(value), "i") + b"".join(self.encode(element, one) for one in value)
        fields, plain, tagged = self.fields_of(field), b"", []
        if unknown := value.keys() - fields.keys():
            raise KeyError(f"{field['name']} has no {unknown}")
        for name, inner in fields.items():
            if "tag" not in inner:
                plain += self.encode(inner, value.get(name, self.default_of(inner)))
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


def send(address: Address, request: bytes) -> socket.socket:
    connection = socket.create_connection(address, TIMEOUT_SECONDS)
    connection.sendall(struct.pack(">i", len(request)) + request)
    return connection


def receive_frame(connection: socket.socket) -> bytes:
    """Reads one response and closes the connection."""
    with connection, connection.makefile("rb") as stream:
        prefix = stream.read(4)
        size = int.from_bytes(prefix, "big")
        frame = stream.read(size)
    if len(prefix) < 4 or len(frame) < size:
        raise ConnectionResetError("the node closed the connection")
    return frame


def receive(connection: socket.socket, api: str, version: int) -> SimpleNamespace:
    response, source = Message(f"{api}Response", version), io.BytesIO(receive_frame(connection)[4:])
    if response.is_flexible and api != "ApiVersions":
        read_tags(source)
    return response.decode(response.schema, source)


def call(address: Address, api: str, version: int, /, **fields) -> SimpleNamespace:
    return receive(send(address, encode_request(api, version, **fields)), api, version)
