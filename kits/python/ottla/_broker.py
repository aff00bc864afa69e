"""A broker under test, and the calls that control it over HTTP."""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import uuid
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any, Literal

from ._process import PATIENCE_SECONDS, OttlaError, Process
from ._types import Match, Record, Request, Sweep


def start(
    *,
    brokers: int | None = None,
    topics: Iterable[str] = (),
    settings: Mapping[str, str | int | float | bool] | None = None,
    seed: str | os.PathLike[str] | None = None,
    from_: str | os.PathLike[str] | None = None,
    as_kafka: str | None = None,
    login: str | None = None,
) -> Broker:
    """Starts a broker, and returns when it serves clients. It ends with `stop()`, its `with` block, or this process.

    Args:
        brokers: The size of a local cluster, whose nodes can be stopped and killed.
        topics: Topics to create, each as `name[:partitions[:replicas]][:key=value]...`.
        settings: The broker's settings, under Kafka's names.
        seed: A JSON Lines file of records.
        from_: The path of a snapshot to begin with.
        as_kafka: An older Kafka whose APIs it offers, such as "3.9".
        login: `user:password`, which the calls need once SASL is on.
    """
    profile = _Profile(brokers, dict(settings or {}), as_kafka, login)
    arguments = [f"--topic={topic}" for topic in _names(topics)]
    arguments += [f"--{name}={os.fspath(path)}" for name, path in (("seed", seed), ("from", from_)) if path is not None]
    if not profile.settings.keys() & {"listeners", "ottla.brokers.ports"}:
        arguments.append("--port=0")
    return Broker(profile, arguments)


@dataclass(frozen=True)
class _Profile:
    """What a fork has in common with its parent."""

    brokers: int | None
    settings: Mapping[str, object]
    as_kafka: str | None
    login: str | None


class Broker:
    """One node or a local cluster, from `start()`. A call returns when clients can see its effect, or raises `OttlaError`."""

    def __init__(self, profile: _Profile, arguments: list[str]) -> None:
        shared = (("brokers", profile.brokers), ("as-kafka", profile.as_kafka))
        arguments = [*arguments, *(f"--{name}={value}" for name, value in shared if value is not None)]
        self._profile = profile
        self._process = Process(["--test", "--ephemeral", "--http-port=0", *arguments], profile.settings)
        self._snapshot_dir: str | None = None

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
    def ready(self) -> Mapping[str, Any]:
        """The fields of the ready line, such as `http`, `data_dir` and `ca_certificate`."""
        return self._process.ready

    def log(self) -> str:
        """The end of the broker's log."""
        return self._process.log()

    def reset(self, keep: Iterable[str] = ()) -> None:
        """Empties all topics but those in `keep`, and clears faults and the journal. Clients stay connected."""
        self._call("reset", keep=_names(keep))

    def snapshot(self, name: str) -> str:
        """Saves the records, topics and committed offsets, and returns the snapshot's path."""
        path: str = self._call("snapshot", name=name)["path"]
        self._snapshot_dir = os.path.dirname(path)
        return path

    def restore(self, name: str) -> None:
        """Goes back to a snapshot. The one named "start" has the topics and the seed of `start()`."""
        self._call("restore", name=name)

    def fork(self, name: str | None = None) -> Broker:
        """Starts another broker with this one's settings, from the named snapshot or else from its present state."""
        if name is None or self._snapshot_dir is None:
            # Only a snapshot's answer tells where the others are.
            present = self.snapshot(f"fork-{uuid.uuid4().hex}")
        path = present if name is None else f"{self._snapshot_dir}/{name}"
        settings = {key: value for key, value in self._profile.settings.items() if key != "ottla.brokers.ports"}
        return Broker(replace(self._profile, settings=settings), ["--port=0", f"--from={path}"])

    def seed(self, records: Iterable[Record]) -> int:
        """Writes the records, creating missing topics, and returns their number."""
        return self._post("/test/records", "".join(f"{_json(_encodable(record))}\n" for record in records))["count"]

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
        query = _without_none(match=match, fault=fault, after=after, min=min, wait_ms=_milliseconds(wait))
        journal = self._post("/test/requests", _json(query), wait.total_seconds())
        if journal["dropped"]:
            raise OttlaError(f"the journal has dropped {journal['dropped']} entries; ask with `after`, which is now {journal['last']}")
        if len(journal["requests"]) < min:
            raise OttlaError(f"only {len(journal['requests'])} of {min} requests came for {_json(query)}")
        return journal["requests"]

    def advance(self, duration: timedelta, *, sessions: bool = False) -> Sweep:
        """Runs retention, compaction and timeouts once, as if `duration` had passed. With `sessions`, group members expire too."""
        return self._call("advance", ms=_milliseconds(duration), sessions=sessions)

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

    def _post(self, path: str, body: str, wait_seconds: float = 0) -> Any:
        # Its port may be another test's by now.
        if self._process.is_stopped:
            raise OttlaError(f"cannot call {path}: the broker has been stopped")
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


def _names(names: Iterable[str]) -> list[str]:
    """A lone string is one name, not a name per letter."""
    return [names] if isinstance(names, str) else list(names)


def _milliseconds(duration: timedelta) -> int:
    return duration // timedelta(milliseconds=1)


def _without_none(**fields: object) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def _encodable(record: Record) -> dict[str, object]:
    fields: dict[str, object] = {}
    for name, value in record.items():
        if name in ("key", "value") and isinstance(value, (bytes, bytearray, memoryview)):
            fields[f"{name}_base64"] = base64.b64encode(value).decode()
        else:
            fields[name] = value
    return fields
