"""Compares `--as-kafka` with the schemas of each release and with a running Kafka, and runs the clients on some releases."""

import contextlib
import functools
import json
import os
import re
import socket
import subprocess
import time
import zipfile
from pathlib import Path
from types import SimpleNamespace

import wire
from bench import COMMANDS, JAVA, WORK, Broker, Client
from effects import check_effects
from verdicts import PATIENCE_SECONDS, Shared, check, expect, finish

OLD_KAFKAS = Path(os.environ["OLD_KAFKAS"])


def api_versions(address: wire.Address, version: int = 0) -> SimpleNamespace:
    software = {"client_software_name": "suite", "client_software_version": "1"} if version >= 3 else {}
    return wire.call(address, "ApiVersions", version, **software)


def newest_versions(response: SimpleNamespace) -> dict[int, int]:
    return {api.api_key: api.max_version for api in response.api_keys}


@functools.cache
def served_keys() -> set[int]:
    with Broker(1) as current:
        return set(newest_versions(api_versions(current.address)))


def served(newest: dict[int, int]) -> dict[int, int]:
    """Leaves out the APIs that Ottla has in no release."""
    return {key: version for key, version in newest.items() if key in served_keys()}


def the_versions_are_those_of_the_schemas(release: str) -> None:
    expected = {}
    with zipfile.ZipFile(OLD_KAFKAS / f"clients/kafka-clients-{release}.jar") as jar:
        for name in filter(re.compile(r"common/message/\w+Request\.json").fullmatch, jar.namelist()):
            schema = json.loads(re.sub(r"(?m)^\s*//.*", "", jar.read(name).decode()), strict=False)
            if {"broker", "zkBroker"} & set(schema.get("listeners", [])) and schema["validVersions"] != "none":
                newest = int(schema["validVersions"].split("-")[-1]) - schema.get("latestVersionUnstable", False)
                expected |= {schema["apiKey"]: newest} if newest >= 0 else {}
    with Broker(1, as_kafka=release) as broker:
        expect(newest_versions(api_versions(broker.address)), served(expected), "the newest versions")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def ask_old_kafka() -> list[SimpleNamespace]:
    """Kafka's responses to ApiVersions 3 and 4."""
    port, controller_port, config = free_port(), free_port(), WORK / "kafka.properties"
    config.write_text(
        f"process.roles=broker,controller\nnode.id=1\nlog.dirs={WORK / 'kafka'}\ncontroller.listener.names=CONTROLLER\n"
        f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}\n"
        f"advertised.listeners=PLAINTEXT://127.0.0.1:{port}\ncontroller.quorum.voters=1@127.0.0.1:{controller_port}\n"
    )
    java = [*JAVA, "-cp", f"{OLD_KAFKAS}/libs/*"]
    with open(WORK / "kafka.log", "w") as log:
        formatting = [*java, "kafka.tools.StorageTool", "format", "--config", config, "--cluster-id", "5L6g3nShT-eMCtK--X86sw"]
        subprocess.run(formatting, stdout=log, stderr=log, check=True)
        kafka = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *java, "kafka.Kafka", config], stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + 3 * PATIENCE_SECONDS
        while time.monotonic() < deadline and kafka.poll() is None:
            with contextlib.suppress(OSError):
                return [api_versions(("127.0.0.1", port), version) for version in (3, 4)]
            time.sleep(0.2)
        raise AssertionError("Kafka did not start; see kafka.log")
    finally:
        kafka.kill()
        kafka.wait()


def features(response: SimpleNamespace) -> tuple[dict, dict]:
    supported = {feature.name: feature.max_version for feature in response.supported_features}
    return supported, {feature.name: feature.max_version_level for feature in response.finalized_features}


def versions_and_features_are_those_of_a_running_kafka(release: str) -> None:
    with Broker(1, as_kafka=release) as broker:
        for version, kafka in zip((3, 4), ask_old_kafka(), strict=True):
            ottla = api_versions(broker.address, version)
            expect(newest_versions(ottla), served(newest_versions(kafka)), f"the newest versions in v{version}")
            expect(features(ottla), features(kafka), f"the supported and finalized features in v{version}")


for release in os.environ["KAFKA_RELEASES"].split(","):
    check(f"{release}/the_versions_are_those_of_the_schemas", the_versions_are_those_of_the_schemas, release)
release = os.environ["KAFKA_OLD"]
check(f"{release}/versions_and_features_are_those_of_a_running_kafka", versions_and_features_are_those_of_a_running_kafka, release)
with contextlib.ExitStack() as stack:
    clients = {name: stack.enter_context(Shared(Client, name)) for name in COMMANDS}
    for release, node_count in ("3.0", 3), ("3.6", 1), ("3.9", 3):
        with Shared(Broker, node_count, as_kafka=release) as broker:
            check_effects(release, broker, clients)
finish()
