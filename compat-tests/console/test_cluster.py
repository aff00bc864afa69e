"""Topics, nodes, transactions, and the controls of --test."""

import signal
from concurrent.futures import ThreadPoolExecutor

from broker import PASSWORD, UNVERIFIED, Broker, equal, eventually, reserve_port
from setups import WITH_THREE, test


def recovers(tab):
    tab.finds("cluster", "running…running…running", "active controller", within="#nodes")
    eventually(lambda: tab.open("").lacks("is stopped", "no leader", "fewer replicas", "out of sync", "No controller"))


@test(ci="one")
def a_topic_is_created_altered_emptied_and_deleted(broker, tab):
    def is_described(phrase):
        return phrase in broker.tool("topics", "--describe")

    tab.open("").has("There is no topic yet").follow("Create a topic")
    tab.fill(topic="t", partitions="3", settings="retention.ms=soon").is_refused("Create the topic", "retention.ms")
    tab.fill(settings="retention.ms=86400000").submit("Create the topic").has("The topic t is created.")
    eventually(lambda: is_described("retention.ms=86400000"))
    tab.follow("Settings").follow("Change retention.ms").fill(value="9007199254740993").submit("Save")
    tab.has("retention.ms…9007199254740993", within="tbody tr:first-child")
    eventually(lambda: is_described("retention.ms=9007199254740993"))
    tab.follow("Change retention.ms").submit("Use the default")
    eventually(lambda: not is_described("retention.ms"))
    for partition in range(3):
        broker.write("t", "a", "b", partition=partition)
    tab.fill("#empty", confirmation="t").submit("Empty the topic").has("The topic is emptied.")
    equal(broker.tool("get-offsets", "--topic", "t", "--time", "earliest").split(), ["t:0:2", "t:1:2", "t:2:2"])
    equal(tab.follow("Partitions").fill(count="4").submit("Add partitions").column("Partition"), list("0123"))
    tab.follow("Settings").fill("#delete", confirmation="T").is_refused("Delete the topic", "Nothing was deleted.")
    tab.fill("#delete", confirmation="t").submit("Delete the topic").has("The topic t is deleted.", "There is no topic yet")
    tab.open("records?topic=t", 404)
    eventually(lambda: not is_described("Topic: t"))


@test(*(f"--topic=t{number:03}:1:1" for number in range(120)), on="one three-login")
def topics_are_paged_sorted_filtered_and_charted(broker, tab):
    broker.write("t007", "x" * 5000)
    broker.commit("late", "t007", 0)
    first_page = tab.finds("", "t007…KiB…late").lacks("__consumer_offsets", within="#topics").column("Topic")
    equal(tab.follow("Next").column("Topic")[0], f"t{len(first_page):03}")
    equal(tab.follow("Size").column("Topic")[0], "t007")
    tab.fill(internal=True, q="offsets").shows("Topics 1 ", "__consumer_offsets").page.reload()
    tab.has("Topics 1 ").fill(q="t007")
    producer = broker.producer()
    broker.repeat(lambda: producer.produce("t007", "x"), 0.05)
    tab.page.locator("tr", has_text="t007").locator("svg.chart").wait_for()
    equal(tab.page.evaluate("[document.activeElement.id, document.activeElement.value]"), ["q", "t007"])


@test("--topic=copied:3:3:min.insync.replicas=1", "--topic=strict:1:3:min.insync.replicas=3", ci="three-login", on=WITH_THREE)
def a_stopped_node_shows_with_what_it_breaks(broker, tab):
    broker.tool("topics", "--create", "--topic", "lonely", "--replica-assignment", "3")
    tab.open("cluster").has("active controller", "Disks", "Quorum").submit("Stop node 3").has("Node 3 was stopped.")
    tab.finds("", "Node 3 is stopped.", "of lonely has no leader.", "of strict has fewer replicas in sync", "of copied have a replica out")
    tab.open("records?topic=lonely").has("no leader")
    tab.open("cluster").submit("Start node 3")
    recovers(tab)


@test(on=WITH_THREE)
def all_nodes_are_killed_and_started_again(broker, tab):
    tab.refused_urls.add(tab.root + "cluster")
    tab.open("cluster").submit("Kill node 1").has("Node 1 was killed.").submit("Kill node 2").shows("No controller is active")
    tab.submit("Kill node 3").has("No broker runs")
    for node in 1, 2, 3:
        tab.submit(f"Start node {node}")
    recovers(tab)


@test(on="one")
def separate_processes_answer_for_each_other_and_a_frozen_one_is_named(broker, tab):
    voters = ",".join(f"{node}@127.0.0.1:{reserve_port(broker)}" for node in (1, 2, 3))
    settings = [f"--set=controller.quorum.voters={voters}", "--set=offsets.topic.num.partitions=3"]
    # No node is ready before the others have started.
    with ThreadPoolExecutor(3) as pool:
        nodes = [broker.push(node) for node in pool.map(lambda id: Broker(f"--set=node.id={id}", *settings), (1, 2, 3))]
    first, _, last = nodes
    first.ready["bootstrap"] = ",".join(node.ready["bootstrap"] for node in nodes)
    tab.attach(first)
    first.create("t", 3, 3)
    for partition in "012":
        tab.open("send?topic=t").fill(value=f"to-{partition}", to_partition=partition).submit("Send")
    first.commit("late", "t", 0)
    for node in reversed(nodes):
        tab.attach(node)
        tab.finds("records?topic=t", "to-2…to-1…to-0").finds("groups", "late").finds("clients", "consumer")
    last.process.send_signal(signal.SIGSTOP)
    last.callback(last.process.send_signal, signal.SIGCONT)
    for path in "groups", "clients", "transactions", "records?topic=t":
        tab.open(path)
    tab.finds("", "Node 3 is down.")


@test(on="one")
def a_page_says_when_its_broker_is_gone(broker, tab):
    tab.refused_urls.add(tab.root)
    tab.open("").page.context.set_offline(True)
    tab.shows("The broker does not answer")
    broker.create("meanwhile")
    tab.page.context.set_offline(False)
    tab.shows("meanwhile").lacks("The broker does not answer")


@test("--topic=t", UNVERIFIED, ci="three-login")
def a_hanging_transaction_is_found_and_aborted(broker, tab):
    broker.hang_transaction("t")
    broker.write("t", "behind it")
    messages = broker.join("waiting", "t")
    tab.finds("", "A transaction hangs in partition 0 of t at offset 0.").finds("group?id=waiting", "transaction", within=".findings")
    equal(messages, [])
    tab.finds("transactions", "Hanging 1").submit("Abort the transaction").has("is aborted.", "No transaction is open")
    equal([it.value() for it in eventually(lambda: messages)], [b"behind it"])


@test("--topic=t", on="one")
def a_long_transaction_reaches_the_front_page(broker, tab):
    broker.begin("billing", "t", "x")
    tab.page.wait_for_timeout(30_000)
    tab.finds("", "billing…has been open for…holds back read_committed consumers of t.")


@test("--topic=t", ci="one")
def faults_are_set_and_snapshots_restored(broker, tab):
    producer = broker.producer()
    tab.open("testing").fill(api="Produce", topic="t", error="NONSENSE").is_refused("Set the fault", "NONSENSE")
    tab.fill(error="INVALID_RECORD").submit("Set the fault").has("Produce…INVALID_RECORD")
    equal(broker.write("t", "refused", producer=producer), ["INVALID_RECORD"])
    tab.finds("", "A test has set 1 fault.").follow("Testing").submit("Clear").has("No fault is set.")
    broker.write("t", "before")
    tab.fill(name="early").submit("Take a snapshot")
    broker.write("t", "after")
    tab.submit("Restore early").has("The snapshot early was restored.")
    equal(tab.finds("records?topic=t", "before").column("Value"), ["before"])


@test("--set=log.retention.hours=5", "--set=ssl.key.password=key-secret", on="one three-login")
def a_brokers_settings_have_their_sources_and_no_secrets(broker, tab):
    last = len(broker.addresses)
    broker.tool("configs", "--alter", "--broker-defaults", "--add-config", "log.retention.ms=7200000")
    broker.tool("configs", "--alter", "--broker", str(last), "--add-config", "log.retention.ms=10800000")
    tab.finds(f"broker-settings?node={last}", "log.retention.ms…10800000…this broker all brokers: 7200000…log.retention.hours=5")
    if last > 1:
        tab.follow("Broker 2").has("Settings of broker 2", "7200000").lacks("10800000")
    tab.open("cluster").follow("Settings of the brokers").fill(q="ssl.key.password")
    eventually(lambda: tab.column("Value") == ["hidden"])
    for page in range(1, 12):
        tab.open(f"broker-settings?node={last}&page={page}").lacks("key-secret", PASSWORD)
    tab.open("broker-settings?node=9", 404)
    if broker.has_logins:
        tab.log_in("ann")
        tab.open("broker-settings", 403).has("DESCRIBE_CONFIGS")
