"""Compares `--as-kafka` with the schemas of each release and with a running Kafka, and runs the clients on some releases."""

import contextlib
import functools
import json
import os
import re
import subprocess
import zipfile
from types import SimpleNamespace

import wire
from bench import COMMANDS, Broker, Client
from comparisons import REMOVED_VERSIONS, check_comparisons
from effects import check_effects
from old_kafka import OLD_KAFKAS, RELEASE, Pair, start_pair
from verdicts import PATIENCE_SECONDS, Shared, check, check_each, expect, finish, wait_until


def api_versions(address: wire.Address, version: int = 0) -> SimpleNamespace:
    software = {"client_software_name": "suite", "client_software_version": "1"} if version >= 3 else {}
    return wire.call(address, "ApiVersions", version, **software)


def newest_versions(response: SimpleNamespace) -> dict[int, int]:
    return {api.api_key: api.max_version for api in response.api_keys}


def oldest_versions(address: wire.Address) -> dict[int, int]:
    return {api.api_key: api.min_version for api in api_versions(address).api_keys}


def api_key(api: str) -> int:
    return wire.Message(f"{api}Request", 0).schema["apiKey"]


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


def features(response: SimpleNamespace) -> tuple[dict, dict]:
    supported = {feature.name: feature.max_version for feature in response.supported_features}
    return supported, {feature.name: feature.max_version_level for feature in response.finalized_features}


def versions_and_features_are_those_of_a_running_kafka(pair: Pair) -> None:
    for version in 3, 4:
        ottla, kafka = (api_versions(address, version) for address in pair)
        expect(newest_versions(ottla), served(newest_versions(kafka)), f"the newest versions in v{version}")
        expect(features(ottla), features(kafka), f"the supported and finalized features in v{version}")


def the_oldest_versions_are_those_of_a_running_kafka(pair: Pair) -> None:
    ottla, kafka = map(oldest_versions, pair)
    # The older Fetch has other message formats, and only brokers send WriteTxnMarkers.
    expect(ottla, served(kafka) | {api_key("Fetch"): 4, api_key("WriteTxnMarkers"): 1}, "the oldest versions")


def every_removed_version_has_a_case() -> None:
    with Broker(1) as current, Broker(1, {"ottla.removed.api.versions": True}) as lenient:
        usual, oldest = oldest_versions(current.address), oldest_versions(lenient.address)
    removed = {(key, version) for key in usual for version in range(oldest[key], usual[key])}
    expect({(api_key(api), version) for api, version in REMOVED_VERSIONS}, removed, "the cases")


def each_refused_version_is_logged_with_the_client_and_the_remedy() -> None:
    table = [
        (None, "OffsetCommit", 1, "ottla.removed.api.versions=true"),
        (None, "Fetch", 3, "upgrade the client"),
        (None, "Metadata", 99, "upgrade the broker"),
        ("3.0", "ListOffsets", 8, "name a newer release"),
    ]
    with Broker(1) as current, Broker(1, as_kafka="3.0") as old:
        for release, api, version, remedy in table:
            broker = old if release else current
            with wire.send(broker.address, wire.encode_request(api, version)) as connection:
                expect(connection.recv(1), b"", f"the response to {api} v{version}")
            line = re.compile(f'(?m)^(?=.*{api})(?=.*client_id\\S*cluster)(?=.*{remedy})')
            wait_until(lambda line=line, broker=broker: line.search(broker.kit.log()), f"the log says `{remedy}`")


def a_group_of_old_sarama_commits() -> None:
    with Broker(1, as_kafka=RELEASE) as broker:
        broker.kit.seed([{"topic": "old", "value": "1"}])
        subprocess.run([OLD_KAFKAS / "sarama/member", broker.bootstrap, "old"], check=True, timeout=PATIENCE_SECONDS)
        expect(broker.committed("old"), 1, "the committed offset")


for release in os.environ["KAFKA_RELEASES"].split(","):
    check(f"{release}/the_versions_are_those_of_the_schemas", the_versions_are_those_of_the_schemas, release)
with Shared(start_pair) as pair:
    tests = [versions_and_features_are_those_of_a_running_kafka, the_oldest_versions_are_those_of_a_running_kafka]
    check_each(tests, pair, prefix=f"{RELEASE}/")
    check_comparisons(pair)
check_each([every_removed_version_has_a_case, each_refused_version_is_logged_with_the_client_and_the_remedy, a_group_of_old_sarama_commits])
with contextlib.ExitStack() as stack:
    clients = {name: stack.enter_context(Shared(Client, name)) for name in COMMANDS}
    for release, node_count in ("3.0", 3), ("3.6", 1), ("3.9", 3):
        with Shared(Broker, node_count, as_kafka=release) as broker:
            check_effects(release, broker, clients)
finish()
