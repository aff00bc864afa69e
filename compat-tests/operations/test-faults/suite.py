"""The tests of effects.py on one node and on three, and those of the routes."""

import contextlib
import http.client
import json
from concurrent.futures import ThreadPoolExecutor

import wire
from bench import COMMANDS, Broker, Client
from effects import check_effects
from verdicts import PATIENCE_SECONDS, Shared, check_each, expect, finish


def a_wrong_call_is_refused_with_its_cause(broker: Broker) -> None:
    table = [
        ("faults", {"match": {"topics": "t"}, "disconnect": True}, "unknown field `topics`"),
        ("faults", {"delay": 5}, "unknown field `delay`"),
        ("faults", {"disconnect": True, "count": "always"}, '`count` must be a number of requests or "forever"'),
        ("faults", {"disconnect": True, "count": -1}, "`count` must be a number"),
        ("faults", {"match": {"api": "Fetch"}, "error": "NOT_COORDINATOR", "after": True}, "not Fetch"),
        ("faults", {"match": {"node": 9}, "disconnect": True}, "no node 9"),
        ("faults/clear", {"id": 1_000_000}, "no rule has had the id"),
        ("faults/clear", {"ids": [1]}, "unknown field `ids`"),
        ("requests", {"wait": 5}, "unknown field `wait`"),
    ]
    for route, body, cause in table:
        status, answer = broker.post(f"test/{route}", body)
        assert status == 400 and cause in answer["error"], f"{body}: {status} {answer}"


def twenty_calls_wait_at_once(broker: Broker) -> None:
    query = {"match": {"api": "ListGroups"}, "after": broker.call("requests")["last"], "min": 1, "wait_ms": PATIENCE_SECONDS * 1000}
    connections = [http.client.HTTPConnection(broker.http, timeout=2 * PATIENCE_SECONDS) for _ in range(20)]
    for connection in connections:
        connection.request("POST", "/test/requests", json.dumps(query))
    # Connections are accepted in order, so all twenty are in when this one is answered.
    broker.call("faults/clear")
    wire.call(broker.address, "ListGroups", 0)
    expect([len(json.load(connection.getresponse())["requests"]) for connection in connections], [1] * 20, "entries per call")


def the_requests_of_nodes_never_match(broker: Broker, client: Client) -> None:
    broker.create_topic("replicated")
    last = broker.call("requests")["last"]
    for api in "Fetch", "WriteTxnMarkers", "AddPartitionsToTxn":
        broker.kit.inject({"api": api}, disconnect=True, count="forever")
    expect(client.run("transact", broker, "replicated", 3), "ok", "a transaction on three replicas")
    broker.call("faults/clear")
    expect(client.run("consume", broker, "replicated", 3), "0 1 2", "the records")
    entries = broker.call("requests")["requests"]
    expect([entry for entry in entries if entry["seq"] > last and "fault" in entry], [], "requests that met a rule")
    strangers = {entry["client_id"] for entry in entries if not entry["client_id"].startswith(tuple(f"ottla-{it}-" for it in COMMANDS))}
    expect(strangers - {"rdkafka", "cluster", "replicated"}, set(), "other client ids in the journal")


def a_rule_for_one_node_outlasts_its_restart_which_no_delay_holds_up(broker: Broker) -> None:
    fault = broker.kit.inject({"api": "ListGroups", "node": 1}, delay_ms=3_600_000, after=True, count=2)
    with ThreadPoolExecutor() as pool:
        delayed = pool.submit(wire.call, broker.address, "ListGroups", 0)
        broker.hits(fault, 1)
        expect(broker.post("nodes/1/stop", {})[0], 200, "stopping the node")
        delayed.result()
    expect(broker.post("nodes/1/start", {})[0], 200, "starting the node")
    wire.call(broker.addresses[1], "ListGroups", 0)
    with wire.send(broker.address, wire.encode_request("ListGroups", 0)):
        expect([entry["node"] for entry in broker.hits(fault, 2)], [1, 1], "the nodes that met the rule")


with contextlib.ExitStack() as stack:
    clients = {name: stack.enter_context(Shared(Client, name)) for name in COMMANDS}
    for label, node_count in ("one-node", 1), ("three-nodes", 3):
        with Shared(Broker, node_count) as broker:
            check_effects(label, broker, clients)
            check_each([a_wrong_call_is_refused_with_its_cause, twenty_calls_wait_at_once], broker, prefix=f"{label}/")
            if node_count > 1:
                check_each([the_requests_of_nodes_never_match], broker, clients["java"], prefix=f"{label}/")
                check_each([a_rule_for_one_node_outlasts_its_restart_which_no_delay_holds_up], broker, prefix=f"{label}/")
finish()
