"""Faults, as an application sees them. Each test has a topic of its own, whose name is also that of its client and group."""

import sys
from concurrent.futures import ThreadPoolExecutor

from bench import Broker, Client
from verdicts import PATIENCE_SECONDS, Shared, check, expect


def produces(name: str) -> dict:
    return {"api": "Produce", "topic": name}


def lose_acknowledgement(broker: Broker, client: Client, name: str, verb: str, **effect: object) -> list[int]:
    fault = broker.kit.inject(produces(name), after=True, **effect)
    expect(client.run(verb, broker, name, 1), "ok", "the send")
    broker.hits(fault, 1)
    return broker.values(name)


def a_lost_acknowledgement_duplicates(broker: Broker, client: Client, name: str) -> None:
    expect(lose_acknowledgement(broker, client, name, "plain", disconnect=True), [0, 0], "the topic")


def a_lost_acknowledgement_is_harmless_with_idempotence(broker: Broker, client: Client, name: str) -> None:
    expect(lose_acknowledgement(broker, client, name, "idempotent", disconnect=True), [0], "the topic")


def an_error_after_the_append_duplicates(broker: Broker, client: Client, name: str) -> None:
    expect(lose_acknowledgement(broker, client, name, "plain", error="REQUEST_TIMED_OUT"), [0, 0], "the topic")


def an_error_after_the_append_is_harmless_with_idempotence(broker: Broker, client: Client, name: str) -> None:
    expect(lose_acknowledgement(broker, client, name, "idempotent", error="REQUEST_TIMED_OUT"), [0], "the topic")


def batches_in_flight_behind_a_failed_first_one_stay_in_order(broker: Broker, client: Client, name: str) -> None:
    # While the producer waits for its id, all its batches become ready.
    broker.kit.inject({"api": "InitProducerId", "client_id": name}, delay_ms=100)
    fault = broker.kit.inject(produces(name) | {"partition": 0}, error="NOT_LEADER_OR_FOLLOWER")
    expect(client.run("idempotent", broker, name, 20), "ok", "the sends")
    [item] = broker.hits(fault, 1)[0]["items"]
    del item["bytes"]
    expect(item, {"topic": name, "partition": 0, "records": 1, "offset": -1, "error": "NOT_LEADER_OR_FOLLOWER"}, "the item")
    expect(broker.values(name), list(range(20)), "the topic")
    entries = broker.call("requests", match=produces(name))["requests"]
    print(f"{name}: {sum('error' in entry['items'][0] for entry in entries) - 1} batches were held back", file=sys.stderr)


def batches_in_flight_survive_a_series_of_faults(broker: Broker, client: Client, name: str) -> None:
    effects = [{"delay_ms": 20}, {"disconnect": True}, {"delay_ms": 20, "after": True}, {"disconnect": True, "after": True}]
    faults = [broker.kit.inject(produces(name), **effect) for effect in effects]
    expect(client.run("idempotent", broker, name, 20), "ok", "the sends")
    expect(broker.values(name), list(range(20)), "the topic")
    for fault in faults:
        broker.hits(fault, 1)


def an_error_that_is_not_retriable_reaches_the_producer(broker: Broker, client: Client, name: str) -> None:
    broker.kit.inject({"client_id": name, "api": "Produce"}, error="TOPIC_AUTHORIZATION_FAILED")
    expect(client.run("idempotent", broker, name, 1), "TOPIC_AUTHORIZATION_FAILED", "the send")
    expect(broker.values(name), [], "the topic")


def a_delay_becomes_a_timeout_and_the_record_arrives_late(broker: Broker, client: Client, name: str) -> None:
    fault = broker.kit.inject(produces(name), delay_ms=3_600_000, count="forever")
    expect(client.run("impatient", broker, name, 1), "TIMED_OUT", "the send")
    expect(broker.values(name), [], "the topic during the delay")
    broker.call("faults/clear", id=fault)
    # On a busy machine, the client may have given up before it sent anything.
    if broker.call("requests", fault=fault, min=1, wait_ms=5000)["requests"]:
        expect(set(broker.values(name)), {0}, "the topic afterwards")


def a_commit_fails_before_or_after_it_is_stored(broker: Broker, client: Client, name: str) -> None:
    commits = {"api": "OffsetCommit", "group": name}
    # This also waits until the coordinator is there.
    expect(broker.committed(name), None, "the offset at first")
    for after, stored in (False, None), (True, 5):
        broker.kit.inject(commits, error="OFFSET_METADATA_TOO_LARGE", after=after)
        expect(client.run("commit", broker, name, 5), "OFFSET_METADATA_TOO_LARGE", "the commit")
        expect(broker.committed(name), stored, "the offset")
    fault = broker.kit.inject(commits, error="NOT_COORDINATOR")
    expect(client.run("commit", broker, name, 6), "ok", "a commit that is retried")
    expect([item["offset"] for item in broker.hits(fault, 1)[0]["items"]], [6], "the offsets in the journal")
    expect(broker.committed(name), 6, "the offset")


def a_consumer_outlasts_errors_and_a_disconnect(broker: Broker, client: Client, name: str) -> None:
    expect(client.run("idempotent", broker, name, 3), "ok", "the sends")
    fetches = {"api": "Fetch", "topic": name}
    faults = [broker.kit.inject(fetches, error="NOT_LEADER_OR_FOLLOWER"), broker.kit.inject(fetches, disconnect=True, after=True)]
    expect(client.run("consume", broker, name, 3), "0 1 2", "the records")
    expect([broker.hits(fault, 1)[0]["client_id"] for fault in faults], [name, name], "who met the rules")
    broker.kit.inject(fetches, error="TOPIC_AUTHORIZATION_FAILED", count="forever")
    expect(client.run("consume", broker, name, 3), "TOPIC_AUTHORIZATION_FAILED", "a poll")


def a_transaction_commits_once_although_its_end_seems_to_fail(broker: Broker, client: Client, name: str) -> None:
    fault = broker.kit.inject({"api": "EndTxn", "transactional_id": name}, error="COORDINATOR_LOAD_IN_PROGRESS", after=True)
    expect(client.run("transact", broker, name, 2), "ok", "the transaction")
    broker.hits(fault, 1)
    ends = broker.call("requests", match={"api": "EndTxn", "client_id": name}, min=2, wait_ms=PATIENCE_SECONDS * 1000)["requests"]
    expect(ends[-1]["items"], [{"transactional_id": name}], "the last EndTxn")
    expect(client.run("consume", broker, name, 2), "0 1", "the records")
    expect(broker.values(name), [0, 1], "the topic")


TESTS = [
    a_lost_acknowledgement_duplicates,
    a_lost_acknowledgement_is_harmless_with_idempotence,
    an_error_after_the_append_duplicates,
    an_error_after_the_append_is_harmless_with_idempotence,
    batches_in_flight_behind_a_failed_first_one_stay_in_order,
    batches_in_flight_survive_a_series_of_faults,
    an_error_that_is_not_retriable_reaches_the_producer,
    a_delay_becomes_a_timeout_and_the_record_arrives_late,
    a_commit_fails_before_or_after_it_is_stored,
    a_consumer_outlasts_errors_and_a_disconnect,
    a_transaction_commits_once_although_its_end_seems_to_fail,
]


def on_new_topic(test, broker: Broker, client: Client, name: str) -> None:
    broker.create_topic(name)
    test(broker, client, name)


def check_effects(label: str, broker: Shared, clients: dict[str, Shared]) -> None:
    """The clients run side by side, so a rule that reached beyond its match would show."""

    def run_tests(client: str) -> None:
        for index, test in enumerate(TESTS):
            # Nodes have such client ids too.
            name = f"ottla-{client}-{index}"
            check(f"{label}/{client}/{test.__name__}", on_new_topic, test, broker, clients[client], name)

    with ThreadPoolExecutor() as pool:
        list(pool.map(run_tests, clients))
