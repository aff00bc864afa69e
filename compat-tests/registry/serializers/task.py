"""What a client is asked to do. The clients in other languages get it as a line of JSON."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Task:
    """With a `value` the client appends a record to the topic, and without one it reads the first record.

    It makes a new client of the registry for each task, so that no cache answers in the registry's place."""

    url: str
    format: str
    topic: str
    value: dict | None = None
    # The body of a registration, for the serializers that do not derive their schema from the value.
    schema: dict | None = None
    # These stand for auto.register.schemas, normalize.schemas, use.latest.version, use.latest.with.metadata and use.schema.id.
    register: bool = False
    normalize: bool = False
    latest: bool = False
    metadata: dict | None = None
    id: int | None = None
    # Whether a header names the schema, in place of a prefix.
    header: bool = False


class ClientError(Exception):
    """What a client said of a task that failed, with the registry's error code if there is one."""
