"""Runs the benchmarks of Ottla's own features, which are programs that print lines of `NAME: SAMPLE... UNIT`."""

import os
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from brokers import Ottla
from rows import OTTLA_ONLY, Figure, Row

BENCHES = Path(__file__).resolve().parents[1]
# With this exit code, a program has measured everything and found a figure beyond its bound.
BOUND_MISSED = 3
TIMEOUT_S = 900


def output_lines(command: list[str], work: str) -> list[str]:
    process = subprocess.run(command, stdout=subprocess.PIPE, text=True, env={**os.environ, "TMPDIR": work}, timeout=TIMEOUT_S)
    if process.returncode != BOUND_MISSED:
        process.check_returncode()
    return process.stdout.splitlines()


def row(description: str, program: str, arguments: Callable[[float], list[float]] = lambda _: [], variant: str = "") -> Row:
    def measure(kind: type[Ottla], work: str, scale: float) -> Iterator[Figure]:
        for line in output_lines([str(BENCHES / program), kind.binary, *map(str, arguments(scale))], work):
            match = re.fullmatch(r"(.+): ((?:-?[\d.]+ )+)(\D+)", line)
            if not match:
                raise RuntimeError(f"{program} printed no figure: {line}")
            yield from (Figure(match[1], match[3], float(sample), variant=variant) for sample in match[2].split())

    return Row(description, measure, OTTLA_ONLY, runs_max=1)


def measure_cores(kind: type[Ottla], work: str, scale: float) -> Iterator[Figure]:
    """This program has a node of its own, and prints a Markdown table of its medians."""
    for line in output_lines([os.environ["INSTRUCTIONS"], "cores"], work)[2:]:
        transport, records, rate, together, apart = line.strip("| ").split(" | ")
        name = f"{transport}, batches of {records}"
        yield Figure(f"{name}: one core", "requests/s", float(rate))
        yield Figure(f"{name}: two cores ÷ one", "ratio", float(together))
        yield Figure(f"{name}: two processes ÷ one", "ratio", float(apart))


ROWS = {
    "cores": Row("what a second core adds (needs taskset)", measure_cores, OTTLA_ONLY, runs_max=1),
    "control": row("reset, snapshot, restore and fork of --test", "control/run", lambda scale: [1, int(1000 * scale)]),
    "control-cluster": row("the same with --brokers 3", "control/run", lambda scale: [3, int(1000 * scale)], "`--brokers 3`"),
    "seed": row("records a second from --seed and /test/records", "seed", lambda scale: [int(250_000 * scale)]),
    "registry": row("the schema registry (needs wrk)", "registry"),
    "console": row("the console's pages and searches", "console", lambda scale: [scale]),
    "image": row("the container image (needs root, and `compat-tests/setup containers`)", "image/run"),
}
