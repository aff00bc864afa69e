"""Tiered topics and backups on SeaweedFS."""

from functools import partial

import wire
from backup import BACKUPS, Backup, client_settings, register
from confluent_kafka.admin import AdminClient
from history import OUTAGES, READS, TOPIC, History, check_from_cold, expect_refusal, new_directory, options
from local_broker import Broker
from nodes import LAYOUTS, Nodes
from store import ENDPOINTS, HOME, PLAIN, PORTS, SECRET, SECURE, Prefix, call, seaweedfs
from verdicts import PATIENCE_SECONDS, Shared, check, check_each, eventually, expect, finish, wait_until


def a_topic_deleted_in_an_outage_leaves_only_foreign_objects(history: History) -> None:
    topic_id = wire.call(history.broker.addresses[0], "Metadata", 12, topics=[{"name": TOPIC}]).topics[0].topic_id.hex()

    def topic_objects() -> list[str]:
        return [key for key in history.store.objects() if topic_id in key]

    foreign = topic_objects()[0].rsplit("/", 1)[0] + "/notes.txt"
    call("PUT", f"/{foreign}", "x")
    with history.store.outage():
        history.broker.tool("topics", "--delete", "--topic", TOPIC)
    eventually(lambda: expect(topic_objects(), [foreign]))


def expect_three_replicas_in_sync(broker) -> None:
    topics = AdminClient(client_settings(broker)).list_topics(timeout=PATIENCE_SECONDS).topics.values()
    expect({len(it.isrs) for topic in topics for it in topic.partitions.values()}, {3}, "the sizes of the ISRs")


def restored_followers_take_over(backup: Backup) -> None:
    with backup.restore() as nodes:
        eventually(lambda: expect_three_replicas_in_sync(nodes))
        nodes.brokers.pop(0).close()
        eventually(lambda: backup.expect_all_on(nodes))


def a_restore_acts_only_once(backup: Backup) -> None:
    with backup.restore() as nodes:
        nodes.tool("console-producer", "--topic=exempt", input="only on the disks")
    with backup.restart() as nodes:
        expect(nodes.tool("console-consumer", "--topic=exempt", "--from-beginning", "--max-messages=1"), "only on the disks\n")


def a_restored_cluster_is_backed_up_in_turn(backup: Backup) -> None:
    with backup.restore() as broker:
        assert register(broker, "long") > 1000, "the id of a lost schema may be given out again"
        backup.write_and_crash(broker)
    with backup.restore() as broker:
        backup.expect_all_on(broker)


def fewer_nodes_restore_everything(backup: Backup) -> None:
    with backup.restore("--brokers=2", start=Broker) as broker:
        backup.expect_all_on(broker)


def a_mistake_is_named(settings: dict, advice: str) -> None:
    assert SECRET not in expect_refusal(Prefix("unused").settings | settings, advice), "the secret is in the log"


def a_second_cluster_is_refused() -> None:
    settings = Prefix("taken").settings
    with Broker(f"--data-dir={new_directory()}", *options(settings)) as first:
        wait_until(lambda: "taken/cluster" in call("GET", ""), "the first cluster has taken the prefix")
        expect_refusal(settings, f"belongs to the cluster {first.ready['cluster_id']}")


MISTAKES = {
    "key": ("s3.access.key.id", "nobody", "check ottla.remote.s3.access.key.id"),
    "secret": ("s3.secret.access.key", f"{SECRET}-2", "check ottla.remote.s3.secret.access.key"),
    "bucket": ("url", "s3://missing/prefix", "create the bucket"),
    "port": ("s3.endpoint", f"http://127.0.0.1:{PORTS['master.port']}", "this is no S3 server"),
    "http": ("s3.endpoint", f"http://{SECURE}", "check the scheme and port"),
    "https": ("s3.endpoint", f"https://{PLAIN}", "does not speak TLS"),
    "authority": ("s3.ca.location", HOME / "stranger.pem", "check ottla.remote.s3.ca.location"),
}

with seaweedfs():
    for scheme in ENDPOINTS:
        with Shared(History, Prefix(scheme, scheme)) as shared:
            check_from_cold([*READS, *OUTAGES, a_topic_deleted_in_an_outage_leaves_only_foreign_objects], shared, f"{scheme}/")
    for name, (key, value, advice) in MISTAKES.items():
        check(f"a_mistake_is_named/{name}", a_mistake_is_named, {f"ottla.remote.{key}": value}, advice)
    check_each([a_second_cluster_is_refused])
    for name, layout in LAYOUTS.items():
        tests = [restored_followers_take_over, a_restore_acts_only_once, a_restored_cluster_is_backed_up_in_turn]
        # These come last, because they leave the bucket with fewer replicas.
        tests += [*BACKUPS, fewer_nodes_restore_everything]
        check_each(tests, Shared(Backup, Prefix(name), partial(Nodes, layout)), prefix=f"{name}/")
finish()
