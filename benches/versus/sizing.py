"""Calculates the table of docs/operate/sizing.md from measured costs. That page states these assumptions."""

import math
from collections.abc import Callable

from results import markdown, number

# What producers write, in GB/s, and the brokers that share it.
CLUSTERS = {"10 MB/s": (0.01, 3), "100 MB/s": (0.1, 3), "300 MB/s": (0.3, 6)}
REPLICAS, GROUPS = 3, 2
SENDS = REPLICAS - 1 + GROUPS
RETENTION_S, CACHE_S = 86_400, 60
CPU_MARGIN = 3


def table(sustained_cost: float, cost_of: Callable[[str], float]) -> str:
    """`cost_of` gives Ottla's CPU-s/GB in a row. `sustained_cost` is that of a node that receives, stores and sends a record once."""
    plain = REPLICAS * sustained_cost + (GROUPS - 1) * cost_of("consume-1k")
    with_tls = plain + (REPLICAS + SENDS) * (cost_of("tls-consume") - cost_of("consume-1k"))

    def column(total_rate: float, brokers: int) -> dict[str, str]:
        rate = total_rate / brokers
        return {
            "brokers": str(brokers),
            "busy cores, without and with TLS": f"{rate * plain:.2g}, {rate * with_tls:.2g}",
            "cores to provide": str(math.ceil(CPU_MARGIN * rate * with_tls) + 1),
            "memory, GB": str(math.ceil(REPLICAS * rate * CACHE_S) + 1),
            "disk writes, MB/s": f"{REPLICAS * rate * 1e3:.0f}",
            "disk for a day, TB": number(REPLICAS * rate * RETENTION_S / 1e3),
            "network in and out, Gbit/s": f"{REPLICAS * rate * 8:.2g}, {SENDS * rate * 8:.2g}",
        }

    columns = [column(*cluster) for cluster in CLUSTERS.values()]
    return markdown([["producers write", *CLUSTERS], *([label, *(cells[label] for cells in columns)] for label in columns[0])])
