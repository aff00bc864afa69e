"""A broker under test, and the calls that control it over HTTP."""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Literal

from ._process import PATIENCE_SECONDS, OttlaError, Process
from ._types import Match, Record, Request, StoredRecord, Sweep

_WAIT = timedelta(seconds=30)


def start(
    *,
    brokers: int | None = None,
    topics: Iterable[str] = (),
    settings: Mapping[str, object] | None = None,
    seed: str | os.PathLike[str] | None = None,
    from_: str | os.PathLike[str] | None = None,
    as_kafka: str | None = None,
    login: str | None = None,
    variables: Mapping[str, str] | None = None,
) -> Broker:
    """Starts a broker, and returns when it serves clients. It ends with `stop()`, its `with` block, or this process.

    Args:
        brokers: The size of a local cluster, whose nodes can be stopped and killed.
        topics: Topics to create, each as `name[:partitions[:replicas]][:key=value]...`.
        settings: The broker's settings, under Kafka's names. A list is joined by commas, and None leaves the default.
        seed: A JSON Lines file of records.
        from_: The path of a snapshot to begin with.
        as_kafka: An older Kafka whose APIs it offers, such as "3.9".
        login: `user:password`, which the calls need once SASL is on.
        variables: Variables as for Kafka's image, such as KAFKA_NUM_PARTITIONS. They override `settings`.
    """
    given = {key: _setting(value) for key, value in (settings or {}).items() if value is not None}
    profile = _Profile(brokers, given, as_kafka, login, dict(variables or {}))
    arguments = [f"--topic={topic}" for topic in _names("topics", topics)]
    arguments += [f"--{name}={os.fspath(path)}" for name, path in (("seed", seed), ("from", from_)) if path is not None]
    return Broker(profile, arguments)


@dataclass(frozen=True)
class _Profile:
    """What a fork has in common with its parent."""

    brokers: int | None
    settings: Mapping[str, str]
    as_kafka: str | None
    login: str | None
    variables: Mapping[str, str]


class Broker:
    """One node or a local cluster, from `start()`. A call returns when clients can see its effect, or raises `OttlaError`."""

    def __init__(self, profile: _Profile, arguments: list[str]) -> None:
        shared = (("brokers", profile.brokers), ("as-kafka", profile.as_kafka))
        arguments = [*arguments, *(f"--{name}={value}" for name, value in shared if value is not None)]
        if "listeners" not in profile.settings and "KAFKA_LISTENERS" not in profile.variables:
            arguments.append("--port=0")
        self._profile = profile
        settings = {"ottla.http.port": "0", "ottla.registry.port": "0", **profile.settings}
        self._process = Process(["--test", "--ephemeral", *arguments], settings, profile.variables)

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<ottla.Broker {self.bootstrap_servers}>"

    @property
    def bootstrap_servers(self) -> str:
        """The value for a client's `bootstrap.servers`."""
        return self._process.ready["bootstrap"]

    @property
    def registry_url(self) -> str:
        """The value for a serializer's `schema.registry.url`."""
        if not self.ready.get("registry"):
            raise OttlaError("the broker has no schema registry: the setting `ottla.registry` is false")
        return self.ready["registry"]

    @property
    def ready(self) -> Mapping[str, Any]:
        """The fields of the ready line, such as `http`, `data_dir` and `ca_certificate`."""
        return self._process.ready

    def log(self) -> str:
        """The end of the broker's log."""
        return self._process.log()

    def reset(self, keep: Iterable[str] = ()) -> None:
        """Empties all topics but those in `keep`, and clears faults and the journal. Schemas stay, and clients stay connected."""
        self._call("reset", keep=_names("keep", keep))

    def snapshot(self, name: str) -> str:
        """Saves the records, topics, schemas and committed offsets, and returns the snapshot's path."""
        return self._call("snapshot", name=name)["path"]

    def restore(self, name: str) -> None:
        """Goes back to a snapshot. The one named "start" has the topics and the seed of `start()`."""
        self._call("restore", name=name)

    def fork(self, name: str | None = None) -> Broker:
        """Starts another broker with this one's settings, from the named snapshot or else from its present state."""
        self._process.check_running("fork")
        snapshots = os.path.join(self.ready["data_dir"], ".ottla-test")
        if name is None:
            # One name, so that the snapshots of many forks do not pile up. A fork that is starting survives its replacement.
            self.snapshot(name := "ottla-fork")
        elif name not in os.listdir(snapshots):
            raise OttlaError(f"there is no snapshot named `{name}`")
        return Broker(self._profile, [f"--fork={snapshots}/{name}"])

    def seed(self, records: Iterable[Record], *, encode: bool = False, gaps: bool = False) -> int:
        """Writes the records, creating missing topics, and returns their number.

        With `encode`, the latest schemas of their topics encode them. With `gaps`, an offset without a record follows each.
        """
        options = "&".join(name for name, is_set in (("encode", encode), ("gaps", gaps)) if is_set)
        lines = "".join(f"{_json(_encodable(record))}\n" for record in records)
        return self._post(f"/test/records?{options}".rstrip("?"), lines)["count"]

    def read(
        self,
        topic: str,
        *,
        min: int = 0,
        partition: int | None = None,
        offset: int = 0,
        decode: bool = False,
        wait: timedelta = _WAIT,
    ) -> list[StoredRecord]:
        """The topic's committed records from `offset` on, by partition and offset. Waits for `min` of them, and raises if fewer come."""
        answer = self._wait("read", wait, topic=topic, min=min, partition=partition, offset=offset, decode=decode)
        return [_stored_record(fields) for fields in answer["records"]]

    def wait_for_assignment(self, group: str, *, members: int = 1, wait: timedelta = _WAIT) -> None:
        """Waits until the group has at least so many members, and would get each new record."""
        self._wait("assigned", wait, group=group, members=members)

    def wait_until_caught_up(self, group: str, *, wait: timedelta = _WAIT) -> None:
        """Waits until the group has committed all that its topics hold now."""
        self._wait("caught_up", wait, group=group)

    def redeliver(self, group: str, *, wait: timedelta = _WAIT) -> None:
        """Lets a running group catch up, and then read and commit all its records once more."""
        self._wait("redeliver", wait, group=group)

    def evict(self, group: str) -> int:
        """Adds a fault that removes the next member that commits from the group. Returns the fault's id."""
        return self._call("evict", group=group)["id"]

    def inject(
        self,
        match: Match,
        *,
        error: str | None = None,
        delay_ms: int | None = None,
        disconnect: bool = False,
        count: int | Literal["forever"] = 1,
        after: bool = False,
    ) -> int:
        """Gives `count` matching requests one effect, with `after` once their work is done. Returns the fault's id."""
        effect = {"error": error, "delay_ms": delay_ms, "disconnect": disconnect or None}
        return self._call("faults", match=match, count=count, after=after, **effect)["id"]

    def clear_faults(self, id: int | None = None) -> None:
        """Removes one fault, or all."""
        self._call("faults/clear", id=id)

    def requests(
        self,
        match: Match | None = None,
        *,
        fault: int | None = None,
        after: int | None = None,
        min: int = 0,
        wait: timedelta = timedelta(seconds=10),
    ) -> list[Request]:
        """The journal's matching entries that met `fault` and whose `seq` is above `after`.

        Waits for `min` of them, and raises if fewer come, or if the journal has lost entries that might match.
        """
        query = _without_none(match=match, fault=fault, after=after, min=min, wait_ms=_milliseconds("wait", wait))
        journal = self._post("/test/requests", _json(query), wait.total_seconds())
        if journal["dropped"]:
            raise OttlaError(f"the journal has dropped {journal['dropped']} entries; ask with `after`, which is now {journal['last']}")
        if len(journal["requests"]) < min:
            raise OttlaError(f"only {len(journal['requests'])} of {min} requests came for {_json(query)}")
        return journal["requests"]

    def advance(self, duration: timedelta, *, sessions: bool = False) -> Sweep:
        """Runs retention, compaction and timeouts once, as if `duration` had passed. With `sessions`, group members expire too."""
        return self._call("advance", ms=_milliseconds("duration", duration), sessions=sessions)

    def pause(self) -> None:
        """Makes all nodes keep their connections and answer nothing, as `docker pause` would."""
        self._call("pause")

    def resume(self) -> None:
        """Ends the pause of all nodes. So does a reset."""
        self._call("resume")

    def pause_node(self, id: int) -> None:
        """Pauses one node."""
        self._call("pause", node=int(id))

    def resume_node(self, id: int) -> None:
        """Ends the pause of one node."""
        self._call("resume", node=int(id))

    def stop_node(self, id: int) -> None:
        """Shuts a node down as SIGTERM would."""
        self._control_node(id, "stop")

    def kill_node(self, id: int) -> None:
        """Ends a node as `kill -9` would."""
        self._control_node(id, "kill")

    def start_node(self, id: int) -> None:
        """Starts a node again, on the same port."""
        self._control_node(id, "start")

    def stop(self) -> None:
        """Ends the broker and removes its data. Raises if it had failed. A second call does nothing."""
        self._process.stop()

    def _control_node(self, id: int, action: str) -> None:
        if "nodes" not in self.ready:
            raise OttlaError(f"cannot {action} a node: start the broker with the option `brokers`")
        self._post(f"/nodes/{id:d}/{action}", "")

    def _call(self, route: str, **fields: object) -> Any:
        return self._post(f"/test/{route}", _json(_without_none(**fields)))

    def _wait(self, route: str, wait: timedelta, **fields: object) -> Any:
        body = _json(_without_none(wait_ms=_milliseconds("wait", wait), **fields))
        return self._post(f"/test/{route}", body, wait.total_seconds())

    def _post(self, path: str, body: str, wait_seconds: float = 0) -> Any:
        self._process.check_running(f"call {path}")
        headers = {"Content-Type": "application/json"}
        if self._profile.login is not None:
            headers["Authorization"] = f"Basic {base64.b64encode(self._profile.login.encode()).decode()}"
        # Unlike urllib, this asks no proxy. A connection per call is safe in threads and after `os.fork`.
        connection = http.client.HTTPConnection(self.ready["http"], timeout=PATIENCE_SECONDS + wait_seconds)
        try:
            # A refusal can come before all of a large body is sent.
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                connection.request("POST", path, body.encode(), headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            raise self._process.failure(f"ottla did not answer {path}: {error}") from error
        finally:
            connection.close()
        if response.status < 300:
            return json.loads(text)
        with contextlib.suppress(ValueError, KeyError):
            text = json.loads(text)["error"]
        raise OttlaError(f"ottla answered {path} with {response.status}: {text}")


def _setting(value: object) -> str:
    if isinstance(value, (list, tuple)):
        return ",".join(map(_setting, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def _names(parameter: str, names: Iterable[str]) -> list[str]:
    """A lone string is one name, not a name per letter. A dict would silently lose its values."""
    if isinstance(names, Mapping):
        raise TypeError(f"`{parameter}` must be a list of strings, not {names!r}")
    return [names] if isinstance(names, str) else list(names)


def _milliseconds(parameter: str, duration: timedelta) -> int:
    if not isinstance(duration, timedelta):
        raise TypeError(f"`{parameter}` must be a timedelta, not {duration!r}")
    return duration // timedelta(milliseconds=1)


def _without_none(**fields: object) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def _stored_record(fields: Mapping[str, Any]) -> StoredRecord:
    def stored(name: str) -> bytes | None:
        if f"{name}_base64" in fields:
            return base64.b64decode(fields[f"{name}_base64"])
        return None if fields[name] is None else fields[name].encode()

    def shown(name: str, data: bytes | None) -> Any:
        if data is None:
            return None
        return json.loads(data) if fields.get(f"{name}_decoded") else data.decode(errors="replace")

    to_bytes = base64.b64decode if "headers_base64" in fields else str.encode
    headers = fields.get("headers_base64") or fields["headers"]
    key, value = stored("key"), stored("value")
    return StoredRecord(
        partition=fields["partition"],
        offset=fields["offset"],
        timestamp=fields["timestamp"],
        key=shown("key", key),
        value=shown("value", value),
        key_bytes=key,
        value_bytes=value,
        headers=[(name, None if text is None else to_bytes(text)) for name, text in headers],
    )


def _encodable(record: Record) -> dict[str, object]:
    if not isinstance(record, Mapping):
        raise TypeError('`seed` takes a list of records, such as [{"topic": "orders", "value": "one"}]')
    fields: dict[str, object] = {}
    for name, value in record.items():
        if name in ("key", "value") and isinstance(value, (bytes, bytearray, memoryview)):
            fields[f"{name}_base64"] = base64.b64encode(value).decode()
        else:
            fields[name] = _as_text(value) if name == "headers" else value
    return fields


def _as_text(headers: object) -> object:
    """Clients give a header's value as bytes, but a seed has only text for it."""
    if isinstance(headers, Mapping):
        return {name: _as_text(value) for name, value in headers.items()}
    if isinstance(headers, (list, tuple)):
        return [_as_text(part) for part in headers]
    try:
        return str(headers, "utf-8") if isinstance(headers, (bytes, bytearray, memoryview)) else headers
    except UnicodeDecodeError:
        raise ValueError(f"a seeded header must be UTF-8, not {headers!r}") from None
