"""The suite `scaling`. Each node has a small disk in memory, so the planner never sees the machine's free space."""

import subprocess
import time
from collections.abc import Callable
from functools import partial

import ask
from cluster import COMBINED, voters
from load import SPREAD, Load
from network import run
from nodes import start, stop
from operators import fill, throttles
from replicas import MIN_ISR
from rig import Proxy, Rig, bootstrap_servers
from runner import PATIENCE_SECONDS, eventually, expect, main, timed

BALANCER = {"ottla.balancer.enable": "true", "ottla.balancer.delay.ms": 1000, "ottla.balancer.dead.broker.timeout.ms": 5000}
# At this rate, a copy of that many records takes more than an hour.
SLOW_RATE, RECORD_COUNT = 1000, 600
RATES = "leader.replication.throttled.rate,follower.replication.throttled.rate"
# How long something that must not happen gets to happen. A slow machine can only hide a failure.
WATCH_SECONDS = 4


def grow_heal_and_shrink() -> None:
    with Rig(MIN_ISR | BALANCER, bootstrap_servers) as rig, Load(rig.start()) as load:
        fill(rig, rig.create("bulk", SPREAD * 4), RECORD_COUNT)
        load.work()
        rig.grow(COMBINED)
        rig.grow(COMBINED)
        eventually(rig.check_spread)
        load.work()
        lost = rig.forget(rig.leader())
        with load.hurrying():
            lost.kill()
        eventually(rig.check_spread)
        load.work()
        rig.execute(f"retire --node {lost.id},{rig.nodes[0].id}")
        stop(rig.forget(rig.nodes[0]))
        eventually(rig.check_spread)
        eventually(rig.check_voters)
        load.audit()
        load.report_counts()
        rig.wait_for_records("bulk", RECORD_COUNT)


def throttle_balancer() -> None:
    with Rig(BALANCER | {"ottla.balancer.throttled.rate": SLOW_RATE}) as rig:
        fill(rig.start(), rig.create("bulk", [[1, 3]]), RECORD_COUNT)
        rig.forget(rig.node(3)).kill()
        eventually(lambda: expect(2 in rig.partition("bulk").replica_nodes, True, "the move has begun"))
        time.sleep(WATCH_SECONDS)
        expect(rig.partition("bulk").isr_nodes, [1], "the ISR under the throttle")
        rig.tool("configs --alter --broker-defaults --add-config ottla.balancer.throttled.rate=50000000")
        eventually(lambda: rig.check_spread(2))
        rig.wait_for_records("bulk", RECORD_COUNT)


def change_factor() -> None:
    with Rig({}) as rig:
        fill(rig.start(), rig.create("bulk", [[1], [2], [3]], MIN_ISR), RECORD_COUNT)
        for topics, factor in (("--topic bulk", 3), ("--all-topics", 2)):
            rig.execute(f"replication-factor {topics} --factor {factor}", f"The replication factor is {factor}.")
            eventually(partial(rig.check_spread, factor))
            rig.wait_for_records("bulk", RECORD_COUNT)
        rig.check_refused("replication-factor --topic bulk --factor 1", "min.insync.replicas=2")
        rig.check_refused("replication-factor --topic bulk --factor 4", "only 3 broker(s)")
        rig.check_spread(2)
        rig.create("unset", [[1, 2, 3]])
        rig.execute("replication-factor --topic unset --factor 1", "The replication factor is 1.")


def begin_slowly(rig: Rig, line: str) -> subprocess.Popen:
    process = subprocess.Popen(rig.command(f"{line} --execute --throttle {SLOW_RATE}"), stdout=subprocess.PIPE, text=True)
    assert "Moves in progress: 1\n" in process.stdout, "the tool has shown no progress"
    return process


def interrupt_and_repeat(line: str, replicas: list[int]) -> None:
    with Rig({}) as rig:
        fill(rig.start(), rig.create("bulk", [[1, 3]]), RECORD_COUNT)
        process = begin_slowly(rig, line)
        time.sleep(WATCH_SECONDS)
        process.kill()
        eventually(lambda: rig.tool(line, "bulk-0: already moving"))
        rig.execute(f"{line} --throttle 50000000")
        eventually(lambda: expect(sorted(rig.partition("bulk").replica_nodes), replicas, "the replicas"))
        eventually(lambda: expect(throttles(rig, "bulk"), set(), "the throttles"))
        rig.wait_for_records("bulk", RECORD_COUNT)
        rig.execute(line, "No replica needs to move")


def overrule_rebalance() -> None:
    with Rig({}) as rig:
        fill(rig.start(), rig.create("bulk", [[1, 3]]), RECORD_COUNT)
        rig.create("idle", [[2]])
        process = begin_slowly(rig, "rebalance --drain 3")
        plan = rig.node(1).disk / "plan.json"
        plan.write_text('{"version":1,"partitions":[{"topic":"bulk","partition":0,"replicas":[1,2]}]}')
        rig.tool(f"reassign-partitions --cancel --reassignment-json-file {plan}")
        expect(process.wait(PATIENCE_SECONDS), 1, "the exit code after a cancellation")
        begin_slowly(rig, "rebalance --drain 3").kill()
        rig.execute(f"replication-factor --topic idle --factor 1 --throttle {SLOW_RATE}", "Other moves keep the throttle")
        rig.tool("rebalance --drain 3 --execute --throttle 50000000", "The cluster is balanced")
        rig.wait_for_records("bulk", RECORD_COUNT)


def finish(rig: Rig, process: subprocess.Popen) -> int:
    for node in rig.nodes:
        rig.tool(f"configs --alter --broker {node.id} --delete-config {RATES}")
    eventually(lambda: expect(sorted(rig.partition("bulk").replica_nodes), [1, 2], "the replicas"))
    return process.wait(PATIENCE_SECONDS)


def add_partition_meanwhile() -> None:
    with Rig({}) as rig:
        fill(rig.start(), rig.create("bulk", [[1, 3]]), RECORD_COUNT)
        begin_slowly(rig, "rebalance --drain 3").kill()
        process = begin_slowly(rig, "replication-factor --topic bulk --factor 2")
        # A new partition gets as many replicas as the first has during its move.
        rig.tool("topics --alter --topic bulk --partitions 2")
        expect(finish(rig, process), 1, "the exit code")


def create_topic_meanwhile(broker: int, code: int) -> None:
    with Rig({}) as rig:
        fill(rig.start(), rig.create("bulk", [[1, 3]]), RECORD_COUNT)
        process = begin_slowly(rig, "rebalance --drain 3")
        rig.tool(f"topics --create --topic late --replica-assignment {broker}")
        expect(finish(rig, process), code, "the exit code")


def maintain_two_at_once() -> None:
    with Rig({}) as rig:
        rig.start()
        eventually(lambda: rig.tool("maintenance --node 1", "Nothing was changed"))
        processes = [subprocess.Popen(rig.command(f"maintenance --node {id} --execute"), stdout=subprocess.DEVNULL) for id in (1, 2)]
        assert 1 in [it.wait(PATIENCE_SECONDS) for it in processes], "both may stop, which loses the quorum"


def drop_laggard() -> None:
    with Rig({}) as rig:
        fill(rig.start(), rig.create("bulk", [[2, 3]]), RECORD_COUNT)
        rig.create("other", [[2, 3]])
        begin_slowly(rig, "replication-factor --topic bulk --factor 3").kill()
        rig.execute("replication-factor --topic bulk --factor 2")
        eventually(lambda: expect(sorted(rig.partition("bulk").replica_nodes), [2, 3], "the replicas"))


def hide_topic() -> None:
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with Rig({"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}) as rig:
        rig.start().create("hidden", [[3]])
        rig.tool("acls --add --allow-principal User:other --topic hidden")
        eventually(lambda: expect(any(ask.metadata(node.external).topics for node in rig.nodes), False, "a topic is visible"))
        for line in ("maintenance --node 3", "replication-factor --all-topics --factor 3"):
            rig.check_refused(line, "Broker 3 also has hidden-0")


def maintain() -> None:
    """Kafka's periodic check would give an unmarked node its leadership back at once."""
    with Rig(MIN_ISR | {"leader.imbalance.check.interval.seconds": 1}) as rig:
        rig.start().create("bulk", SPREAD)
        rig.create("sole", [[3]])
        rig.check_refused("maintenance --node 1,2", "the quorum has no majority")
        rig.check_refused("maintenance --node 3", "too few replicas in sync, such as sole-0")
        rig.execute("maintenance --node 3 --force", "In maintenance: node 3")
        rig.wait_for_leaders("bulk", [1, 2, 1])
        stop(rig.node(3))
        fill(rig, "bulk", RECORD_COUNT)
        start(rig.node(3))
        rig.wait_until_whole()
        time.sleep(WATCH_SECONDS)
        rig.wait_for_leaders("bulk", [1, 2, 1])
        rig.execute("maintenance --node 2", "the quorum has no majority", code=1)
        rig.execute("retire --node 2", "The quorum would be lost", code=1)
        rig.execute("maintenance --node 2 --end", "Still in maintenance: node 3")
        rig.execute("maintenance --node 3 --end", "Back in service: node 3")
        rig.wait_for_leaders("bulk", [1, 2, 3])
        rig.wait_for_records("bulk", RECORD_COUNT)


def retire_voters(quorum: Callable) -> None:
    """All settings go on naming the six voters, so the last three are a majority only if the others' votes are gone."""
    with Rig(MIN_ISR, quorum, count=6) as rig:
        fill(rig.start(), rig.create("bulk", [[1, 2, 3], [4, 5, 6]]), RECORD_COUNT)
        dead = rig.follower()
        dead.kill()
        for choose in (lambda: dead, rig.follower, rig.leader):
            node = choose()
            rig.execute(f"retire --node {node.id}", f"Node {node.id} is no longer a voter")
            rig.forget(node).kill()
            rig.wait_until_whole()
            eventually(rig.check_voters)
        stop(*rig.nodes)
        rig.start()
        start(*rig.former_nodes)
        rig.tool("topics --create --topic later --partitions 6 --replication-factor 3")
        time.sleep(WATCH_SECONDS)
        eventually(rig.check_voters)
        eventually(rig.check_spread)
        stop(*rig.former_nodes)
        for node in rig.nodes:
            node.kill()
            rig.create_topic(rig.others(node))
            start(node)
        rig.wait_for_records("bulk", RECORD_COUNT)


def refuse_retirement() -> None:
    with Rig({}) as rig:
        fourth = rig.start().grow()
        rig.create("wide", [[1, 2, 3]])
        fill(rig, rig.create("sole", [[4]]), RECORD_COUNT)
        rig.check_refused("retire --node 9", "no node 9")
        rig.check_refused("retire --node 3,4", "factor 3 of wide-0 cannot be reached")
        stop(rig.node(3))
        rig.check_refused("retire --node 2", "The quorum would be lost")
        start(rig.node(3))
        for node in rig.others(fourth):
            run("mount", "--options=remount,size=5m", node.disk)
        rig.wait_until_whole()
        rig.check_refused("retire --node 4", "too full")
        stop(fourth)
        rig.check_refused("retire --node 4", "no leader, such as sole-0")


def cancel_and_find_stray() -> None:
    with Rig({}) as rig:
        fill(rig.start(), rig.create("bulk", [[1, 3], [2, 3], [1, 2]]), RECORD_COUNT)
        node = rig.node(3)
        cut = node.data / "__ottla_cut_records/bulk-0/records"
        cut.parent.mkdir(parents=True)
        cut.write_bytes(ask.ONE_RECORD)
        rig.check_refused("retire --node 3", "__ottla_cut_records")
        cut.unlink()
        stop(node)
        rig.execute("retire --node 3", "its disks cannot be checked")
        rig.execute("retire --node 3 --cancel", "No longer retired: 3")
        start(node)
        rig.wait_until_whole()
        rig.execute("rebalance")
        eventually(lambda: rig.check_spread(2))
        rig.check_refused("retire --node 3", "-stray")
        rig.execute("retire --node 3 --ignore-set-aside", "Node 3 is no longer a voter")
        assert any(path.stat().st_size for path in node.data.glob("bulk-0*-stray/*.log")), "the stray is gone"


def spread_each_topic() -> None:
    with Rig({}) as rig:
        rig.start()
        for name in "abcdef":
            rig.create(name, SPREAD * 4)
        rig.grow()
        rig.execute("rebalance")
        eventually(rig.check_spread)
        rig.tool("rebalance", "No replica needs to move")


def restart_proxies() -> None:
    """Kafka's periodic check would come only after five minutes."""
    with Rig({}) as rig:
        proxies = [Proxy(node) for node in rig.nodes]
        rig.start().create("bulk", SPREAD)
        for proxy in proxies:
            proxy.close()
        eventually(lambda: expect(any(one.leader_epoch for one in ask.partitions(rig.nodes[0], "bulk")), True, "a leader has changed"))
        for proxy in proxies:
            proxy.open()
        with timed("the leaders' return"):
            rig.wait_for_leaders("bulk", [1, 2, 3])


TESTS = {
    "under load, three brokers grow to five, lose one, heal, and shrink to three": grow_heal_and_shrink,
    "the balancer's throttle holds a move back until it is raised": throttle_balancer,
    "a factor rises and falls, but only between the minimum ISR and the number of brokers": change_factor,
    "an interrupted change of a factor is repeated": partial(interrupt_and_repeat, "replication-factor --all-topics --factor 3", [1, 2, 3]),
    "an interrupted retirement is repeated": partial(interrupt_and_repeat, "retire --node 3", [1, 2]),
    "maintenance is refused for a needed node, outlasts a restart, and ends": maintain,
    "a dead, a running and the leading voter retire for good, with static voters": partial(retire_voters, voters),
    "a dead, a running and the leading voter retire for good, with bootstrap servers": partial(retire_voters, bootstrap_servers),
    "retire refuses without a majority, enough brokers, room or a leader": refuse_retirement,
    "retire refuses for cut records and strays, and a node serves again after --cancel": cancel_and_find_stray,
    "rebalance gives a new broker its share of each topic": spread_each_topic,
    "rebalance reports a cancellation, keeps its throttle beside other tools, and takes a new one": overrule_rebalance,
    "a partition that is added with another factor is reported": add_partition_meanwhile,
    "a topic that is created on a draining broker is reported": partial(create_topic_meanwhile, broker=3, code=1),
    "a topic that is created on another broker lets a drain succeed": partial(create_topic_meanwhile, broker=2, code=0),
    "of two voters that enter maintenance at once, one is refused": maintain_two_at_once,
    "a smaller factor drops the replica that lags": drop_laggard,
    "a user who cannot see all topics is refused": hide_topic,
    "leaders return after the brokers' proxies restart": restart_proxies,
}
main(TESTS, {}, after_failure=lambda: None)
