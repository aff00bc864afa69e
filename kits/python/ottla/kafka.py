"""Takes the place of `testcontainers.kafka`. The broker is a child process, so it needs neither Docker nor Testcontainers."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from ._broker import Broker, start
from ._files import place_files
from ._image import local_variables, refuse, release_of, tool_arguments
from ._process import OttlaError, binary, inherited_variables

__all__ = ["KafkaContainer"]

# No client can see the effect of these arguments of Docker's.
_IGNORED_ARGUMENTS = {"auto_remove", "docker_client_kw", "hostname", "labels", "mem_limit", "name", "nano_cpus", "platform", "remove"}


def _refused(what: str) -> Callable[..., NoReturn]:
    return lambda *_, **__: refuse(what)


def _port_number(port: int | str) -> int:
    return int(str(port).partition("/")[0])


class ExecResult(NamedTuple):
    exit_code: int
    output: bytes


class KafkaContainer:
    """A broker of the release that the image's tag names. Once it is started, `ottla` has the kit's own calls."""

    def __init__(
        self,
        image: str = "confluentinc/cp-kafka:7.6.0",
        port: int = 9093,
        wait_strategy_check_string: str = "",
        listener_name: str = "PLAINTEXT",
        security_protocol: str = "PLAINTEXT",
        *,
        env: Mapping[str, object] | None = None,
        ports: Iterable[int] | None = None,
        volumes: Iterable[Sequence[Any]] | None = None,
        transferables: Iterable[Sequence[Any]] | None = None,
        **kwargs: object,
    ) -> None:
        self.image = image
        self.port = port
        self.cluster_id: str | None = None
        self.listeners = f"{listener_name}://0.0.0.0:{port},BROKER://0.0.0.0:9092"
        self.security_protocol_map = f"BROKER:PLAINTEXT,{listener_name}:{security_protocol}"
        self.env = dict(env or {})
        self._fixed_ports: dict[int, int] = {}
        self._files: dict[str, bytes | Path] = {}
        self._cleanup = ExitStack()
        self._options: dict[str, Any] = {}
        self._broker: Broker | None = None
        self._wrapped = WrappedContainer(self)
        self.with_env("KAFKA_LISTENERS", self.listeners)
        self.with_env("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", self.security_protocol_map)
        self.with_env("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER")
        self.with_kwargs(**kwargs)
        for volume in volumes or ():
            self.with_volume_mapping(*volume)
        for transferable in transferables or ():
            self.with_copy_into_container(*transferable)

    def __enter__(self) -> KafkaContainer:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    @property
    def ottla(self) -> Broker:
        if self._broker is None:
            raise OttlaError("the container has not been started")
        return self._broker

    @property
    def status(self) -> str:
        return self._wrapped.status if self._broker else "not_started"

    def with_ottla(self, **options: Any) -> KafkaContainer:
        """Adds options of `ottla.start()`, such as `topics`, `login` or `as_kafka`."""
        self.env.update(options.pop("variables", None) or {})
        self._options.update(options)
        return self

    def with_env(self, key: str, value: object) -> KafkaContainer:
        self.env[key] = value
        return self

    def with_envs(self, **variables: object) -> KafkaContainer:
        self.env.update(variables)
        return self

    def with_env_file(self, env_file: Any) -> KafkaContainer:
        """Needs python-dotenv, as the original does."""
        from dotenv import dotenv_values

        return self.with_envs(**dotenv_values(env_file))

    def with_cluster_id(self, cluster_id: str) -> KafkaContainer:
        self.cluster_id = cluster_id
        return self

    def with_bind_ports(self, container: int | str, host: int | str | None = None) -> KafkaContainer:
        self._fixed_ports[_port_number(container)] = _port_number(host or 0)
        return self

    def with_copy_into_container(self, transferable: bytes | Path, destination_in_container: str, mode: int = 0o644) -> KafkaContainer:
        """The start refuses a file whose path is in no KAFKA_* variable."""
        self._files[destination_in_container] = transferable
        return self

    def with_volume_mapping(self, host: str | Path, container: str, mode: str = "ro") -> KafkaContainer:
        return self.with_copy_into_container(Path(host), container)

    def with_kwargs(self, **kwargs: object) -> KafkaContainer:
        for name, value in kwargs.items():
            if value and name not in _IGNORED_ARGUMENTS:
                refuse(f"the argument `{name}`")
        return self

    def start(self, timeout: float = 30) -> KafkaContainer:
        """Returns when the broker serves clients, so there is nothing else to wait for."""
        if self.status in ("running", "paused"):
            return self
        given = {name: str(value) for name, value in self.env.items() if value is not None}
        if self.cluster_id:
            given["CLUSTER_ID"] = self.cluster_id
        options: dict[str, Any] = {"as_kafka": release_of(self.image, given), **self._options}
        variables = local_variables(given, self.port, self._fixed_ports)
        try:
            if self._files:
                folder = Path(tempfile.mkdtemp(prefix="ottla-files-"))
                self._cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
                variables.update(place_files(self._files, variables, folder))
            self._broker = start(variables=variables, **options)
        except BaseException:
            self._cleanup.close()
            raise
        self._wrapped = WrappedContainer(self)
        return self

    def stop(self, force: bool = True, delete_volume: bool = True) -> None:
        if self._broker:
            with self._cleanup:
                self._broker.stop()

    def get_bootstrap_server(self) -> str:
        return self.ottla.bootstrap_servers

    def get_container_host_ip(self) -> str:
        return "localhost"

    def get_exposed_port(self, port: int | str) -> int:
        if _port_number(port) != self.port:
            refuse(f"the port {port}, which is not the clients' port {self.port},")
        return int(self.ottla.bootstrap_servers.rpartition(":")[2])

    def get_logs(self) -> tuple[bytes, bytes]:
        """The log counts as stdout, where Kafka's images have it. It ends with the lines of Kafka's that tests wait for."""
        node = self.ottla.ready["node_id"]
        started = f"[KafkaServer id={node}] started (kafka.server.KafkaServer)\n[KafkaRaftServer nodeId={node}] Kafka Server started\n"
        return self.ottla._process.whole_log() + started.encode(), b""

    def get_wrapped_container(self) -> WrappedContainer:
        return self._wrapped

    def exec(self, command: str | Sequence[str]) -> ExecResult:
        """Runs one of Kafka's client scripts against this broker, whichever host the command names."""
        self.ottla._process.check_running("run a script")
        words = [binary(), *tool_arguments(getattr(command, "command", command), self.env, self.ottla.ready)]
        done = subprocess.run(words, env=inherited_variables(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return ExecResult(done.returncode, done.stdout)

    def _unchanged(self, *_: object, **__: object) -> KafkaContainer:
        return self

    # No client can see the effect of these.
    with_kraft = with_exposed_ports = with_name = with_tmpfs_mount = maybe_emulate_amd64 = waiting_for = reload = _unchanged

    with_network = with_network_aliases = _refused("a network")
    copy_into_container = copy_from_container = create_file = _refused("a file")
    with_command = tc_start = _refused("a command for the start")
    get_docker_client = get_container_id = get_container_info = wait = _refused("Docker's API")


class WrappedContainer:
    """The part of Docker's own container object that a child process can offer."""

    def __init__(self, container: KafkaContainer) -> None:
        self._container = container
        self._status = "running"

    @property
    def status(self) -> str:
        return self._status if self._container.ottla._process.is_running() else "exited"

    def pause(self) -> None:
        self._container.ottla.pause()
        self._status = "paused"

    def unpause(self) -> None:
        self._container.ottla.resume()
        self._status = "running"

    def reload(self) -> None:
        """There is no daemon to ask."""

    def logs(self, **_: object) -> bytes:
        return self._container.get_logs()[0]

    def exec_run(self, cmd: str | Sequence[str]) -> ExecResult:
        return self._container.exec(cmd)

    def stop(self, timeout: float = 10) -> None:
        self._container.stop()

    kill = stop
    start = restart = _refused("a restart, unlike a pause,")
    put_archive = get_archive = _refused("a file")
    id = short_id = name = attrs = property(_refused("Docker's API"))
