"""Runs `benches/members` and samples the broker's CPU time for each measurement window that it
reports."""

import os
import signal
import subprocess
from dataclasses import dataclass, field

import loads
from brokers import TIMEOUT_S
from rows import WITH_KAFKA, Row

# Must match the topic in benches/members/main.rs.
TOPIC = "measured"


@dataclass
class Window:
    """One measurement: its duration, operation count, broker CPU time and any workload-specific
    figures."""

    seconds: float
    count: int
    broker_cpu_s: float
    others: float
    extra: list = field(default_factory=list)

    def cpu_percent(self):
        return self.broker_cpu_s / self.seconds * 100


def run_workload(broker, *args):
    """Yields a workload's windows. The program pauses at both ends of each until the counters have
    been read."""
    command = [os.environ["MEMBERS"], str(broker.port), *map(str, args)]
    # The program retries forever, so an alarm ends it if the broker never recovers.
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, preexec_fn=lambda: signal.alarm(TIMEOUT_S)
    ) as members:
        for line in members.stdout:
            kind, *figures = line.split()
            if kind == "begin":
                meter = loads.Meter(broker, members.pid)
            else:
                seconds, count, *extra = figures
                extra = [float(figure) for figure in extra]
                yield Window(
                    float(seconds), int(count), meter.broker_cpu_s(), meter.others(), extra
                )
            members.stdin.write("\n")
            members.stdin.flush()
    if members.returncode != 0:
        raise RuntimeError(f"{' '.join(command[1:])} on {broker.name} failed")


def row_with_topic(description, measure, partitions):
    """A row that runs `measure` on a fresh topic. The null broker has no groups or transactions."""

    def run(broker, scale, run_id):
        broker.create_topic(TOPIC, partitions)
        yield from measure(broker, scale)
        broker.delete_topic(TOPIC)

    return Row(description, run, WITH_KAFKA, "node", runs_max=3)
