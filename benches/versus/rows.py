"""What a measurement is, and what it yields."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

# The families of brokers that a row applies to. Every binary of Ottla is of the family `ottla`.
WITH_LIMIT = ("null", "kafka", "ottla")
WITH_KAFKA = ("kafka", "ottla")
OTTLA_ONLY = ("ottla",)
PERCENTILES = ["p50", "p90", "p99", "p99.9", "p100"]


@dataclass
class Figure:
    """One sample for a line of a table."""

    name: str
    unit: str
    value: float
    # MB/s of record values.
    rate: float | None = None
    # The share of the machine's CPU that neither the broker nor the client used.
    others: float | None = None
    # Added to the broker's name, for a column of its own.
    variant: str = ""


@dataclass(frozen=True)
class Row:
    """With a `stage` (`node` or `cluster`), `measure(broker, scale, run_id)` gets a running broker that other rows share, and its first
    figure decides when Kafka is warm. Without one, `measure(kind, work, scale)` starts its own."""

    description: str
    measure: Callable[[Any, Any, Any], Iterable[Figure]]
    families: tuple[str, ...]
    stage: str | None = None
    runs_max: int | None = None
    # Kafka warms up in runs of this share of the size. Without one, the row sees to that itself.
    warm_up_scale: float | None = 1


def is_rate(unit: str) -> bool:
    """More is better for a rate, and worse for everything else."""
    return unit.endswith("/s")
