"""What a node takes from the consoles of others, and the log of changes."""

import json
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import wire
from broker import OWN_PAGE, PATIENCE_SECONDS, Broker, basic, equal, eventually, reserve_port
from setups import test

REGISTRY_API, QUERY_API = 20001, 20002
ANN = ["ann", "127.0.0.1"]
LOGS = {"wants_all": True, "topics": {}}
RECORD = {"topic": "t", "partition": 0, "offset": 0}
EMPTYING = {"topic": "t", "partitions": [0]}


def compact(text):
    length = len(text) + 1
    return bytes([length] if length < 128 else [length % 128 + 128, length // 128]) + text.encode()


def call(node, api, body):
    """Sends a private request as another broker would, and returns the JSON of the answer if there is any."""
    with socket.create_connection(node.addresses[0], PATIENCE_SECONDS) as connection:
        response = wire.round_trip(connection, struct.pack(">hhihx", api, 0, 0, 0) + body + b"\0")
    return json.loads(response[response.index(b'{"') : -1]) if b'{"' in response else None


def ask(node, name, query, user=None):
    return call(node, QUERY_API, compact(json.dumps({"user": user, "name": name, "json": json.dumps(query)})))


def has_logged(node, *phrases):
    eventually(lambda: any(all(phrase in line for phrase in phrases) for line in node.log().splitlines()))


@test("--topic=t", ci="one", on="one")
def a_single_node_takes_no_query(broker, _):
    broker.write("t", "kept")
    equal([ask(broker, "survey-logs", LOGS), ask(broker, "record", RECORD, ANN)], [None, None])
    registration = b"\0" + compact("POST") + compact("/subjects/s/versions") + compact(json.dumps({"schema": '"int"'}))
    broker.register("other", '"string"')
    assert "Only other brokers" in call(broker, REGISTRY_API, registration).get("message", "")


@test(on="one")
def a_node_takes_only_typed_queries_and_if_read_only_no_change(broker, tab):
    voters = f"--set=controller.quorum.voters=1@127.0.0.1:{reserve_port(broker)},2@127.0.0.1:{reserve_port(broker)}"
    modes = {1: "true", 2: "read-only"}
    with ThreadPoolExecutor(2) as pool:
        starts = pool.map(lambda id: Broker(f"--set=node.id={id}", f"--set=ottla.console={modes[id]}", voters), modes)
        writable, read_only = (broker.push(node) for node in starts)
    writable.tool("topics", "--create", "--topic", "t", "--replica-assignment", "2")
    writable.write("t", "kept")
    assert "Ok" in ask(read_only, "survey-logs", LOGS) and "Ok" in ask(read_only, "record", RECORD, ANN)
    for name, query in {"record": RECORD, "node-report": None, "transaction-holds": None, "broker-settings": None}.items():
        equal([name, ask(read_only, name, query)], [name, {"Err": {"status": 403, "message": "This needs a user."}}])
    frame = list(wire.encode_request("ApiVersions", 0))
    assert "another release" in ask(writable, "kafka", frame, ANN)["Err"]["message"]
    assert "its own state" in ask(writable, "empty-partitions", EMPTYING | {"topic": "_schemas"}, ANN)["Err"]["message"]
    tab.attach(writable)
    tab.open("send?topic=t").fill(value="new").is_refused("Send", "read-only on node 2")
    tab.open("settings?topic=t").fill("#empty", confirmation="t").is_refused("Empty the topic", "read-only on node 2")
    equal(tab.open("records?topic=t").column("Value"), ["kept"])
    has_logged(read_only, "a change has failed for another node's console", "ANONYMOUS", "topic=t", "read-only")


@test("--topic=t:3:1", ci="three-login", on="three-login")
def changes_are_logged_with_user_target_and_outcome(broker, _):
    for user, path, form, phrases in [
        ("admin", "empty-topic?topic=t", "confirmation=t", ["was made in the console", "empty-topic", "topic=t"]),
        ("ann", "delete-topic?topic=t", "confirmation=t", ["has failed", "topic=t", "lacks the right DELETE"]),
        ("ann", "control?call=kill&node=2", "", ["has failed", "call=kill node=2"]),
        ("admin", "create-topic", "topic=one%0Aline", ["has failed", "one", "line"]),
    ]:
        broker.request("POST", path, OWN_PAGE | basic(user), form)
        has_logged(broker, user, *phrases)
    has_logged(broker, "was made for another node's console", "admin", "topic=t")
