"""The life of a tiered topic, for any store that has `settings`, `reader_settings` and its `keys()`."""

import shutil

import wire
from backup import GENERATION, open_bucket
from history import TOPIC, History, expect_refusal, librdkafka_reads_what_was_committed
from local_broker import Broker
from verdicts import eventually, expect, wait_until


def end_offsets(broker: Broker) -> str:
    return broker.tool("get-offsets", "--topic", TOPIC)


def a_deleted_topic_leaves_the_store(history: History) -> None:
    history.broker.tool("topics", "--create", "--topic=doomed", "--partitions=2", "--config=remote.storage.enable=true")
    history.broker.tool("console-producer", "--topic=doomed", input="a record")
    topic_id = wire.call(history.broker.addresses[0], "Metadata", 12, topics=[{"name": "doomed"}]).topics[0].topic_id.hex()

    def topic_keys() -> list[str]:
        return [key for key in history.store.keys() if topic_id in key]

    wait_until(lambda: any(key.endswith(".chunk") for key in topic_keys()), "the topic has a chunk")
    history.broker.tool("topics", "--delete", "--topic=doomed")
    eventually(lambda: expect(topic_keys(), [], "the topic's objects"))


def the_opened_store_has_everything(history: History) -> None:
    with open_bucket(history.store) as reader:
        expect(end_offsets(reader), end_offsets(history.broker), "the end in the store")


def a_topic_is_evicted_read_deleted_and_restored(store) -> None:
    with History(store, "--set=ottla.remote.upload.interval.ms=500") as history:
        librdkafka_reads_what_was_committed(history)
        a_deleted_topic_leaves_the_store(history)
        eventually(lambda: the_opened_store_has_everything(history))
        history.broker.kill()
        shutil.rmtree(history.data)
        history.broker = history.enter_context(Broker(*history.arguments, f"--set={GENERATION}=1"))
        librdkafka_reads_what_was_committed(history)


def the_start_ends_with(settings: dict, words: list[str], secrets: list[str]) -> None:
    log = expect_refusal(settings, words[0])
    expect([it for it in words if it not in log.splitlines()[-1]], [], f"words that are missing in `{log}`")
    expect([it for it in secrets if it in log], [], "secrets in the log")
