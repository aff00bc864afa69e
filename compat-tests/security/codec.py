"""The codec of `cluster`, extended so that one body serves every version of a request. Also builds record batches."""

import io
import struct
import time
from functools import cache
from types import SimpleNamespace

import wire


@cache
class Message(wire.Message.__wrapped__):
    """Leaves out the fields that its version lacks, and knows nullable structures."""

    def __init__(self, name: str, version: int) -> None:
        super().__init__(name, version)
        self.known_fields: dict[tuple[str, str], dict] = {}

    def fields_of(self, owner: dict) -> dict[str, dict]:
        key = owner["name"], owner["type"]
        if key not in self.known_fields:
            self.known_fields[key] = super().fields_of(owner)
        return self.known_fields[key]

    def is_nullable_structure(self, field: dict) -> bool:
        return field["type"][0].isupper() and field.get("default") == "null" and "tag" not in field

    def encode(self, field: dict, value) -> bytes:
        if field["type"].startswith("[]"):
            field = field | {"default": ""}
        if self.is_nullable_structure(field):
            return b"\xff" if value is None else b"\x01" + self.encode(field | {"default": ""}, value)
        if isinstance(value, dict):
            value = {name: inner for name, inner in value.items() if name in self.fields_of(field)}
        return super().encode(field, value)

    def decode(self, field: dict, source: io.BytesIO):
        if field["type"].startswith("[]"):
            field = field | {"default": ""}
        if self.is_nullable_structure(field) and wire.read_number(source, "b") < 0:
            return None
        return super().decode(field, source)


@cache
def versions(api: str) -> range:
    schema = Message(f"{api}Request", 0).schema
    first, _, last = schema["validVersions"].partition("-")
    return range(int(first), int(last or first) + (not schema.get("latestVersionUnstable")))


def encode_request(api: str, version: int, body: dict, client_id: str = "security") -> bytes:
    request = Message(f"{api}Request", version)
    header = struct.pack(">hhih", request.schema["apiKey"], version, 1, len(client_id)) + client_id.encode()
    return header + bytes(request.is_flexible) + request.encode(request.schema, body)


def decode_response(api: str, version: int, frame: bytes) -> SimpleNamespace:
    response, source = Message(f"{api}Response", version), io.BytesIO(frame[4:])
    if response.is_flexible and api != "ApiVersions":
        wire.read_tags(source)
    return response.decode(response.schema, source)


def crc32c_of_byte(value: int) -> int:
    for _ in range(8):
        value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    return value


CRC32C_TABLE = [crc32c_of_byte(byte) for byte in range(256)]


@cache
def batch(size: int = 1, is_transactional: bool = False) -> bytes:
    """One record with a value of this size. A transactional one has a producer id that was never given out."""
    record = bytes([0, 0, 0, 1]) + wire.varint(2 * size) + bytes(size + 1)
    now = int(time.time() * 1000)
    producer = (999_999, 0, 0) if is_transactional else (-1, -1, -1)
    body = struct.pack(">hiqqqhii", 16 * is_transactional, 0, now, now, *producer, 1)
    body += wire.varint(2 * len(record)) + record
    crc = 0xFFFFFFFF
    for byte in body:
        crc = CRC32C_TABLE[(crc ^ byte) & 255] ^ crc >> 8
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc ^ 0xFFFFFFFF) + body
