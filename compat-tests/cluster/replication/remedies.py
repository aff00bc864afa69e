"""The operator after an event, who starts again what exits, waits, and does only what the logs or docs/operate/runbooks.md say."""

import re
import shutil
import subprocess
import time
from contextlib import suppress

import ask
from nemesis import log
from nodes import start
from replicas import Broker, ReplicatedCluster
from runner import PATIENCE_SECONDS, eventually, expect

METADATA = "__ottla_metadata"
RESTART_SECONDS = 0.3
# The logs name these commands while they wait, and most waits end by themselves.
GRACE_SECONDS = 15


def run_ottla(node: Broker, *words: object) -> subprocess.CompletedProcess:
    command = [*node.host.enter, "env", "-i", node.binary, *map(str, words)]
    outcome = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    log(f"  on {node}: ottla {' '.join(map(str, words))}\n{outcome.stdout}{outcome.stderr}")
    return outcome


def recover_quorum(cluster: ReplicatedCluster) -> None:
    """Steps 2 to 4 of "A majority of the controllers is lost". All nodes must be down."""

    def recover(node: Broker, *options: str) -> subprocess.CompletedProcess:
        return run_ottla(node, "tools", "storage", "recover-quorum", "--config", node.config, *options)

    positions = {}
    for node in cluster.nodes:
        if found := re.search(r"up to epoch (\d+), offset (\d+)", recover(node).stdout):
            positions[node] = (int(found[1]), int(found[2]))
    assert positions, "recover-quorum finds metadata on no node"
    survivor = max(positions, key=positions.get)
    outcome = recover(survivor, "--execute")
    expect(outcome.returncode, 0, f"the exit code of recover-quorum after {outcome.stderr}")
    start(survivor)


def has_quorum(cluster: ReplicatedCluster) -> bool:
    for node in cluster.nodes:
        with suppress(AssertionError, OSError):
            return bool(ask.quorum(node.controller))
    return False


class Operator:
    """Reads what the nodes log from now on."""

    def __init__(self, cluster: ReplicatedCluster) -> None:
        self.cluster, self.commands = cluster, []
        self.log_starts = {node: node.log.stat().st_size for node in cluster.nodes}

    def restart_exited(self) -> None:
        for node in self.cluster.nodes:
            if not node.is_running():
                # The hint demands that a majority of the others is up.
                if "away and start again" in node.output() and f"empty {METADATA} of {node}" not in self.commands:
                    self.commands.append(f"empty {METADATA} of {node}")
                    shutil.move(node.data / METADATA, node.host.directory / f"metadata-{time.time_ns()}")
                    (node.data / METADATA).mkdir()
                node.launch()
                time.sleep(RESTART_SECONDS)
            node.may_exit = True

    def run_named_command(self) -> None:
        """None may be needed twice."""
        said = b"".join(node.log.read_bytes()[start:] for node, start in self.log_starts.items()).decode(errors="replace")
        if not has_quorum(self.cluster):
            if "recover-quorum" in said and "recover-quorum" not in self.commands:
                self.commands.append("recover-quorum")
                self.cluster.kill()
                recover_quorum(self.cluster)
            return
        elections = sorted(re.findall(r"(?m)^(\S+) .*run: ottla (tools leader-election .*)$", said))
        for _, command in elections[-1:]:
            if command not in self.commands:
                self.commands.append(command)
                run_ottla(self.cluster.nodes[0], *command.split())

    def bring_back(self, may_lose_records: bool) -> None:
        """Commands that can lose records are used only after an event that can."""
        due = time.monotonic() + GRACE_SECONDS

        def check() -> None:
            nonlocal due
            self.restart_exited()
            if may_lose_records and time.monotonic() > due:
                self.run_named_command()
                due = time.monotonic() + GRACE_SECONDS
            self.cluster.check_whole()

        try:
            eventually(check)
        except (AssertionError, OSError) as defect:
            raise AssertionError(f"the cluster does not return after the commands {self.commands}: {defect}") from defect
        for node in self.cluster.nodes:
            node.may_exit = False
