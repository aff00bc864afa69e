"""Runs the rows: keeps the shared brokers, warms Kafka, and lets the brokers take turns."""

import itertools
import statistics
import sys
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import brokers
import replication
import security
from results import RowResult
from rows import Figure, Row, is_rate

# Kafka is warm when its last runs cost at least this share of as many before them, and its compilers have little left to do.
# Without the second condition, a figure that waits in the compilers' queue would look steady.
WINDOW_RUNS, WARM_COST_SHARE_MIN, COMPILER_SHARE_MAX = 2, 0.95, 0.2
# Measured runs that cost less than this share of the warm ones show that the figure was still falling.
MEASURED_COST_SHARE_MIN = 0.8
ATTEMPTS = 2
# The other brokers only have to touch their code and buffers.
FIRST_RUN_SCALE = 0.1


def log(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def cost_of(figure: Figure) -> float:
    return 1 / figure.value if is_rate(figure.unit) else figure.value


def is_warm(costs: list[float], compiler_shares: list[float]) -> bool:
    earlier, last = costs[-2 * WINDOW_RUNS : -WINDOW_RUNS], costs[-WINDOW_RUNS:]
    return sum(last) >= WARM_COST_SHARE_MIN * sum(earlier) and statistics.mean(compiler_shares[-WINDOW_RUNS:]) <= COMPILER_SHARE_MAX


class Schedule:
    def __init__(self, work: str, runs: int, scale: float, warm_up_s: float) -> None:
        self.work, self.runs, self.scale, self.warm_up_s = work, runs, scale, warm_up_s
        self.stage: str | None = None
        self.running: dict[str, Any] = {}
        self.run_numbers = itertools.count()

    def measure(self, row: Row, kinds: list[Any]) -> RowResult:
        """A broker that fails or does not settle gets no figures, and the others go on."""
        if row.stage != self.stage:
            self.discard_brokers()
            self.stage = row.stage
        result, start_time = RowResult(), time.monotonic()
        for _ in range(ATTEMPTS):
            result.lines, result.unsettled = {}, []
            warm_costs: dict[str, float] = {}
            for kind in kinds if row.stage and row.warm_up_scale else []:
                with self.noting_failure(kind, result):
                    if kind.family == "kafka":
                        warm_costs[kind.name] = self.warm_up(row, kind, result)
                    else:
                        self.run(row, kind, self.scale * FIRST_RUN_SCALE)
            costs = self.interleave(row, kinds, result)
            falling = [name for name in costs if name in warm_costs and costs[name] < MEASURED_COST_SHARE_MIN * warm_costs[name]]
            result.unsettled += falling
            if not falling:
                break
            log(f"{row.description}: Kafka's figure fell further")
        result.seconds = time.monotonic() - start_time
        return result

    def interleave(self, row: Row, kinds: list[Any], result: RowResult) -> dict[str, float]:
        """Alternates between the brokers, so that a disturbance affects all of them. Returns the median cost of each."""
        costs: dict[str, list[float]] = {}
        for number, kind in itertools.product(range(min(self.runs, row.runs_max or self.runs)), kinds):
            if not result.is_valid(kind.name):
                continue
            with self.noting_failure(kind, result):
                figures = self.run(row, kind, self.scale)
                costs.setdefault(kind.name, []).append(cost_of(figures[0]))
                for figure in figures:
                    result.add(kind.name, figure)
                log(f"{figures[0].name}, run {number + 1}, {kind.name}: {figures[0].value:.4g} {figures[0].unit}")
        return {name: statistics.median(series) for name, series in costs.items()}

    def warm_up(self, row: Row, kind: Any, result: RowResult) -> float:
        """Repeats the row until Kafka is warm or the time is up, and returns the cost that it has reached."""
        nodes = self.broker(kind).nodes
        deadline = time.monotonic() + self.warm_up_s * len(nodes)
        costs: list[float] = []
        shares: list[float] = []

        def cpu_s() -> tuple[float, float]:
            return sum(node.compiler_cpu_s() for node in nodes), sum(node.cpu_s() for node in nodes)

        while len(costs) < 2 * WINDOW_RUNS or not is_warm(costs, shares):
            if len(costs) >= 2 * WINDOW_RUNS and time.monotonic() > deadline:
                result.unsettled.append(kind.name)
                break
            before = cpu_s()
            figure = self.run(row, kind, self.scale * (row.warm_up_scale or 1))[0]
            compiler_s, other_s = (now - then for now, then in zip(cpu_s(), before, strict=True))
            costs.append(cost_of(figure))
            shares.append(compiler_s / (compiler_s + other_s))
            result.warm_up.append([figure.value, shares[-1]])
            log(f"{figure.name}, warming {kind.name}: {figure.value:.4g} {figure.unit}, compilers {shares[-1]:.0%}")
        return min(costs[-WINDOW_RUNS:])

    def run(self, row: Row, kind: Any, scale: float) -> list[Figure]:
        if row.stage is None:
            figures = list(row.measure(kind, self.work, scale))
            self.discard_brokers()
            return figures
        broker = self.broker(kind)
        for node in broker.nodes:
            node.resume()
        figures = list(row.measure(broker, scale, f"run{next(self.run_numbers)}"))
        for node in broker.nodes:
            node.pause()
        return figures

    def broker(self, kind: Any) -> Any:
        if kind.name not in self.running:
            is_cluster = self.stage == "cluster"
            broker = replication.ReplicatedCluster(kind, self.work) if is_cluster else kind(self.work, security.SecuredNode(self.work))
            self.running[kind.name] = broker
            for node in broker.nodes:
                node.settings |= node.SHARED_SETTINGS
            broker.start()
        return self.running[kind.name]

    @contextmanager
    def noting_failure(self, kind: Any, result: RowResult) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            traceback.print_exc()
            result.failures[kind.name] = repr(error)
            self.running.pop(kind.name, None)
            for broker in brokers.Broker.instances:
                if broker.name == kind.name:
                    if tail := broker.log_tail():
                        log(f"The log of {broker.work_dir.name} ends with:\n{tail}")
                    broker.discard()

    def discard_brokers(self) -> None:
        self.running.clear()
        while brokers.Broker.instances:
            brokers.Broker.instances.pop().discard()
