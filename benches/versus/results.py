"""The samples of a run, their file, and their Markdown tables.

The file has a line of JSON with the run's conditions, and gains another as each row ends."""

import json
import math
import statistics
import sys
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from rows import Figure, is_rate


@dataclass
class RowResult:
    # By a figure's name: its `unit`, and by column its `values`, `rates` and `others`.
    lines: dict[str, dict[str, Any]] = field(default_factory=dict)
    # Kafka's figure and its compilers' share of its CPU, for each run of the warm-up.
    warm_up: list[list[float]] = field(default_factory=list)
    unsettled: list[str] = field(default_factory=list)
    failures: dict[str, str] = field(default_factory=dict)
    seconds: float = 0

    def add(self, broker: str, figure: Figure) -> None:
        line = self.lines.setdefault(figure.name, {"unit": figure.unit})
        for key, sample in ("values", figure.value), ("rates", figure.rate), ("others", figure.others):
            if sample is not None:
                line.setdefault(key, {}).setdefault(f"{broker} {figure.variant}".strip(), []).append(sample)

    def is_valid(self, broker: str) -> bool:
        return broker not in self.unsettled and broker not in self.failures

    def median(self, name: str, column: str, key: str = "values") -> float | None:
        """Every table and chart gets its figures here, so none shows one that is not valid."""
        samples = self.lines[name].get(key, {}).get(column)
        return statistics.median(samples) if samples and self.is_valid(column.split()[0]) else None

    def reason_for_gap(self, column: str) -> str:
        return "failed" if column in self.failures else "did not settle" if column in self.unsettled else "–"

    def cell(self, name: str, column: str) -> str:
        line, median, rate = self.lines[name], self.median(name, column), self.median(name, column, "rates")
        if median is None:
            return self.reason_for_gap(column)
        values = line["values"][column]
        worst = min(values) if is_rate(line["unit"]) else max(values)
        return number(median) + (f" ({number(worst)})" if len(values) > 1 else "") + (f", {number(rate)} MB/s" if rate else "")

    def ratio(self, name: str, column: str, divisor: str = "null") -> float | None:
        median, limit = self.median(name, column), self.median(name, divisor)
        return median / limit if median and limit else None

    def others(self) -> list[float]:
        return [share for line in self.lines.values() for shares in line.get("others", {}).values() for share in shares]


@dataclass
class Results:
    path: Path
    conditions: dict[str, Any]
    rows: dict[str, RowResult] = field(default_factory=dict)

    @classmethod
    def load(cls, path: Path) -> Results:
        try:
            conditions, *rows = map(json.loads, path.read_text().splitlines())
            return cls(path, {**conditions}, {name: RowResult(**row) for name, row in rows})
        except (OSError, TypeError, ValueError) as error:
            sys.exit(f"error: cannot read the results in {path}: {error}")

    def save(self) -> None:
        entries = [self.conditions, *([name, asdict(row)] for name, row in self.rows.items())]
        rounded = json.loads(json.dumps(entries), parse_float=lambda text: float(f"{float(text):.4g}"))
        draft = self.path.with_suffix(".new")
        draft.write_text("".join(json.dumps(entry, ensure_ascii=False, separators=(",", ":")) + "\n" for entry in rounded))
        draft.replace(self.path)

    def table(self, names: Iterable[str]) -> str:
        rows = [self.rows[name] for name in names]
        present = [column for row in rows for line in row.lines.values() for column in (*line["values"], *row.unsettled, *row.failures)]
        columns = sorted(dict.fromkeys(present), key=lambda column: self.conditions["brokers"].index(column.split()[0]))
        # Only under a load is the null broker a limit that another can come close to.
        has_limit = any("null" in line.get("others", {}) for row in rows for line in row.lines.values())
        compared = [column for column in columns if has_limit and column in self.conditions["binaries"]]
        table = [["", "unit", *map(title, columns), *(f"{title(column)} ÷ null" for column in compared)]]
        for row in rows:
            for name, line in row.lines.items():
                ratios = (row.ratio(name, column) for column in compared)
                cells = [*(row.cell(name, column) for column in columns), *map(ratio_cell, ratios)]
                table.append([name, line["unit"], *cells])
        return markdown(table)

    def describe(self) -> str:
        facts = self.conditions
        shares = [share for row in self.rows.values() for share in row.others()]
        binaries = ", ".join(f"{title(name)} is `{identity}`" for name, identity in facts["binaries"].items())
        return (
            f"Measured on {facts['date']} on {facts['machine']}.\n{binaries}.\n"
            f"The others are Apache Kafka {facts['kafka']} on {facts['java']}, and librdkafka {facts['librdkafka']}.\n"
            f"Interleaved runs of a load: up to {facts['runs']}."
            + (f" The loads had {facts['scale']:g} times their size." if facts["scale"] != 1 else "")
            + (f" Other work, the kernel's threads included, took {statistics.mean(shares) * 100:.0f} % of the machine." if shares else "")
        )


def title(column: str) -> str:
    broker, space, variant = column.partition(" ")
    return {"null": "null broker", "kafka": "Kafka", "ottla": "Ottla"}.get(broker, f"Ottla ({broker})") + space + variant


def number(value: float) -> str:
    """Three digits, which is as many as a run can tell."""
    value = float(f"{value:.3g}")
    decimals = min(3, max(0, 2 - math.floor(math.log10(abs(value))))) if value else 0
    return f"{value:,.{decimals}f}".replace(",", " ")


def ratio_cell(ratio: float | None) -> str:
    if not ratio:
        return ""
    return f"{ratio:.2f}" if ratio >= 0.005 else f"{ratio:.3f}"


def markdown(table: list[list[str]]) -> str:
    head, *body = (f"| {' | '.join(cells)} |" for cells in table)
    return "\n".join([head, "|" + "---|" * len(table[0]), *body])
