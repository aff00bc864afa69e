"""The broker's cost of group heartbeats, rebalances, commits and idle groups. `benches/members`
generates the load."""

import loads
from members import TOPIC, row_with_topic, run_workload
from rows import WITH_KAFKA, Row

GROUPS, MEMBERS = 1000, 4
STEADY_S = 30
REBALANCE_MEMBERS, REBALANCES = 500, 3
COMMIT_CONNECTIONS, COMMIT_DEPTH, COMMIT_S = 8, 8, 2
CONSUMERS = 1000
IDLE_GROUPS = 10_000


def measure_heartbeats(broker, scale):
    groups, seconds = max(10, int(GROUPS * scale)), max(3, int(STEADY_S * scale))
    for window in run_workload(broker, "heartbeats", groups, MEMBERS, seconds):
        yield loads.Figure(
            f"heartbeats of {groups} classic groups of {MEMBERS}",
            "% of a core",
            window.cpu_percent(),
            others=window.others,
        )


def measure_rebalances(broker, scale):
    name = f"a rebalance of {REBALANCE_MEMBERS} classic members"
    for window in run_workload(broker, "rebalance", REBALANCE_MEMBERS, REBALANCES):
        yield loads.Figure(
            f"{name}: processor", "ms CPU", window.broker_cpu_s * 1e3, others=window.others
        )
        yield loads.Figure(
            f"{name}: JoinGroup → last SyncGroup", "ms", window.seconds * 1e3, others=window.others
        )


def measure_commits(broker, scale):
    seconds = max(1, int(COMMIT_S * scale))
    for window in run_workload(broker, "commits", COMMIT_CONNECTIONS, COMMIT_DEPTH, seconds):
        name = "commits of 10 offsets"
        yield loads.Figure(name, "offsets/s", window.count / window.seconds, others=window.others)
        yield loads.Figure(
            f"{name}: processor",
            "µs CPU/offset",
            window.broker_cpu_s / window.count * 1e6,
            others=window.others,
        )


def measure_consumer_group(broker, scale):
    seconds = max(5, int(STEADY_S * scale))
    joins, steady = run_workload(broker, "consumers", CONSUMERS, CONSUMERS, seconds)
    name = f"a consumer group of {CONSUMERS} members, {CONSUMERS} partitions"
    yield loads.Figure(f"{name}: first join → stable", "s", joins.seconds, others=joins.others)
    yield loads.Figure(
        f"{name}: processor until then", "CPU-s", joins.broker_cpu_s, others=joins.others
    )
    yield loads.Figure(
        f"{name}: heartbeats", "% of a core", steady.cpu_percent(), others=steady.others
    )


def measure_memory(kind, work, scale):
    """Measures groups without members, each kind on a fresh broker."""
    count = max(100, int(IDLE_GROUPS * scale))
    for workload, name in (
        ("empty", "groups with one offset"),
        ("left", "groups whose only member left"),
    ):
        broker = kind(work)
        broker.start()
        broker.create_topic(TOPIC, 10)
        list(run_workload(broker, workload, 1))
        before = broker.rss_mib()
        list(run_workload(broker, workload, count))
        yield loads.Figure(
            f"{count} {name}: resident",
            "KiB more each",
            (broker.rss_mib() - before) * 1024 / count,
        )
        broker.discard()


ROWS = {
    "group-heartbeats": row_with_topic(f"heartbeats of {GROUPS} classic groups of {MEMBERS}", measure_heartbeats, MEMBERS),
    "group-rebalance": row_with_topic(f"rebalance of {REBALANCE_MEMBERS} classic members", measure_rebalances, REBALANCE_MEMBERS),
    "group-commits": row_with_topic("pipelined commits of 10 offsets", measure_commits, 10),
    "group-consumers": row_with_topic(f"consumer group of {CONSUMERS} members", measure_consumer_group, CONSUMERS),
    "group-memory": Row(f"memory of {IDLE_GROUPS} groups without members", measure_memory, WITH_KAFKA, runs_max=1),
}
