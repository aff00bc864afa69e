"""The JSON objects of the broker's routes under /test/, as typed dictionaries."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, TypedDict


class Match(TypedDict, total=False):
    """Chooses requests. All given fields must hold."""

    api: str
    node: int
    client_id: str
    topic: str
    partition: int
    group: str
    transactional_id: str


class _Destination(TypedDict):
    topic: str


class Record(_Destination, total=False):
    """A key or value that is text or bytes is stored as it is, None as null, and anything else as JSON."""

    key: object
    value: object
    headers: Mapping[str, str | bytes | None] | Sequence[tuple[str, str | bytes | None]]
    partition: int
    timestamp: int


class StoredRecord(TypedDict):
    """A record that `read` gives. A key or value is text, or with `decode` the JSON value that its schema makes of it."""

    partition: int
    offset: int
    timestamp: int
    key: Any
    value: Any
    key_bytes: bytes | None
    value_bytes: bytes | None
    headers: list[tuple[str, bytes | None]]


class Item(TypedDict, total=False):
    """A part of a request, such as one partition of a Produce. It has only the fields that apply, and no `error` if it succeeded."""

    topic: str
    partition: int
    group: str
    transactional_id: str
    records: int
    bytes: int
    offset: int
    error: str


class _RareFields(TypedDict, total=False):
    fault: int
    omitted_items: int


class Request(_RareFields):
    """An entry of the journal."""

    seq: int
    time_ms: int
    node: int
    client_id: str
    api: str
    version: int
    items: list[Item]


class Sweep(TypedDict):
    """What `advance` has removed."""

    deleted_segments: int
    aborted_transactions: int
    expired_offsets: int
