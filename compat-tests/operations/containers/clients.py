"""Clients of a broker in a container: kcat on the host, and Kafka's scripts in a second container."""

import json
from typing import Any

from podman import NETWORK, PATIENCE, in_neighbour, run
from verdicts import expect as equal

HOST = "localhost:9092"
TOPIC = "greetings"
GREETINGS = ["from-the-host", "from-a-container"]


def contains(text: str, part: str) -> None:
    assert part in text, f"no `{part}` in {text[-500:]!r}"


def kcat(bootstrap: str, *arguments: str, stdin: str = "") -> str:
    # The engine maps ports for IPv4 only, and kcat gives up when its first connection is refused.
    options = ["-b", bootstrap, "-X", "broker.address.family=v4", "-m", str(PATIENCE // 2)]
    return run("kcat", *options, *arguments, stdin=stdin)


def metadata(bootstrap: str = HOST) -> dict[str, Any]:
    return json.loads(kcat(bootstrap, "-L", "-J"))


def partitions(bootstrap: str = HOST) -> dict[str, int]:
    return {topic["topic"]: len(topic["partitions"]) for topic in metadata(bootstrap)["topics"]}


def produce(value: str, bootstrap: str = HOST) -> None:
    kcat(bootstrap, "-P", "-t", TOPIC, stdin=f"{value}\n")


def expect_records(values: list[str], bootstrap: str = HOST) -> None:
    assert TOPIC in partitions(bootstrap), "the topic is gone"
    seen = kcat(bootstrap, "-C", "-t", TOPIC, "-e", "-X", "fetch.wait.max.ms=10")
    equal(sorted(seen.split()), sorted(values))


def exchange(outside: str = HOST, inside: str = "kafka:9092", network: str = NETWORK) -> None:
    """The host and a second container write a record each, and each reads both."""
    produce(GREETINGS[0], outside)
    target = f"--bootstrap-server '{inside}' --topic {TOPIC}"
    script = f"""
        echo {GREETINGS[1]} | kafka-console-producer {target} --sync
        kafka-console-consumer {target} --from-beginning --max-messages 2"""
    equal(sorted(in_neighbour(script, network).split()), sorted(GREETINGS))
    expect_records(GREETINGS, outside)
