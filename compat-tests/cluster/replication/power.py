"""All nodes lose power at once, on ext4 disks that then forget whatever was not flushed."""

import os
import sys
from pathlib import Path

from load import TOPIC, Load
from nemesis import SHORT_TIMEOUTS
from network import run
from nodes import start
from queues import QUEUE_SETTINGS
from replicas import MIN_ISR, Broker, ReplicatedCluster

POWER_OFF = Path(os.environ["SUPPORT"]) / "disk/power_off.py"
DISK_BYTES = 256 << 20


def mount(node: Broker) -> None:
    run("mount", "--options=loop", node.host.directory / "disk.img", node.disk)


def give_ext4_disk(node: Broker) -> None:
    with open(node.host.directory / "disk.img", "wb") as image:
        image.truncate(DISK_BYTES)
    run("mkfs.ext4", "-q", "-F", image.name)
    mount(node)


def cut_power(nodes: list[Broker]) -> None:
    """The processes must be paused, so that none sees its disk fail."""
    for node in nodes:
        (node.disk / "unflushed").write_text("lost")
        run(sys.executable, "-S", POWER_OFF, node.disk)
    for node in nodes:
        node.kill()
        run("umount", node.disk)
        mount(node)


def lose_power(load_type: type[Load]) -> None:
    """In every other round one node goes first, so that the logs differ when the others follow."""
    with ReplicatedCluster(MIN_ISR | SHORT_TIMEOUTS | QUEUE_SETTINGS | {"log.flush.interval.messages": 1}) as cluster:
        for node in cluster.nodes:
            give_ext4_disk(node)
        with load_type(cluster.start()) as load:
            forgotten = 0
            for number in range(4):
                load.work()
                early = [cluster.leader_of(TOPIC, number % 3)] if number % 2 else []
                if early:
                    early[0].pause()
                    cut_power(early)
                    load.work()
                with load.hurrying():
                    for node in cluster.nodes:
                        node.pause()
                cut_power([node for node in cluster.nodes if node not in early])
                for witness in (node.disk / "unflushed" for node in cluster.nodes):
                    forgotten += not witness.exists() or not witness.read_text()
                    witness.unlink(missing_ok=True)
                start(*cluster.nodes)
                cluster.wait_until_whole()
                load.fetch_offsets()
            load.audit()
            load.report_counts()
            assert forgotten, "the disks kept what was not flushed"
