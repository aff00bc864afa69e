#!/usr/bin/env -S python3 -B
"""publish.py [RESULTS] : writes a run's figures into docs/internals/performance.md, its charts, docs/operate/sizing.md and README.md.

The results are kept as docs/internals/performance/results.jsonl, which is also the default."""

import re
import sys
from functools import partial
from pathlib import Path

import charts
import sizing
from results import Results, markdown, number

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / "docs/internals/performance"
# The rows of each table, by the name in its marker. A run without --rows measures these.
TABLES = {
    "node": "produce-100 produce-100x12 produce-1kx12 produce-lz4 produce-librdkafka produce-java consume-1k alone latency commit".split(),
    "tls": ["tls-produce", "tls-consume"],
    "replication": "replicated-16k replicated-librdkafka replicated-java replicated-flush replicated-latency".split(),
    "lifecycle": ["start", "idle"],
    "clusters": ["cluster-start", "cluster-create", "replicated-failover"],
    "coordinators": ["group-commits", "share-50x500", "txn-10"],
    "cores": ["cores"],
    "growth": ["growth-partitions"],
    "control": ["control", "seed"],
    "registry": ["registry"],
    "console": ["console"],
    "image": ["image"],
}
ROWS = [row for rows in TABLES.values() for row in rows]
# These figures are within the noise, or tell a user nothing.
UNPUBLISHED = re.compile(r"idle memory above|restore, new disk|without the bare decompression|/\?|without the registry")
# A chart has the first figure of each row of these tables, if that is in CPU-s/GB.
CHARTS = {
    "node": ("One node: seconds of CPU per GB (less is better)", ["node", "tls"]),
    "replication": ("Three nodes together: seconds of CPU per GB (less is better)", ["replication"]),
}
# README has the first figure of these rows, for the binary that its command builds.
HEADLINES = {
    "start": "from exec to the first Metadata response",
    "idle": "resident memory when idle",
    "produce-java": "producing with the Java client's defaults",
    "latency": "end-to-end latency at 1 000 records/s, median",
    "replicated-java": "three nodes and replicas: producing with the Java client's defaults",
    "replicated-latency": "three nodes and replicas: from Produce to its response, median",
}


def headlines(results: Results) -> str:
    table = [["", f"Apache Kafka {results.conditions['kafka']}", "Ottla"]]
    for row_name, label in HEADLINES.items():
        row = results.rows[row_name]
        name, line = next(iter(row.lines.items()))
        table.append([label])
        for broker in "kafka", "cargo":
            median = row.median(name, broker)
            table[-1].append(row.reason_for_gap(broker) if median is None else f"{number(median)} {line['unit']}")
    return markdown(table)


def first_figure(results: Results, broker: str, row_name: str) -> float:
    row = results.rows[row_name]
    return row.median(next(iter(row.lines)), broker) or sys.exit(f"the row {row_name} lacks the broker {broker}")


def opening_figures(results: Results) -> dict[str, str]:
    """The figures of README's first sentences."""
    figures = {}
    for broker in "cargo", "kafka":
        start_ms, mib = first_figure(results, broker, "start"), first_figure(results, broker, "idle")
        figures[f"{broker}-start"] = f"{start_ms:.0f} ms" if start_ms < 1000 else f"{start_ms / 1000:.1f} s"
        figures[f"{broker}-idle"] = f"{mib:.0f} MiB"
    return figures


def chart(results: Results, heading: str, tables: list[str]) -> str:
    groups = {}
    for row in (results.rows[name] for table in tables for name in TABLES[table]):
        name, line = next(iter(row.lines.items()))
        if line["unit"] == "CPU-s/GB":
            groups[name] = {broker: row.median(name, broker) for broker in charts.COLORS}
    return charts.draw(heading, groups)


def filled(path: Path, contents: dict[str, str]) -> str:
    text = path.read_text()
    for name, content in contents.items():
        match = re.search(f"<!-- {name} -->(.*?)<!-- /{name} -->", text, re.S)
        if not match:
            sys.exit(f"{path} lacks the markers <!-- {name} --> and <!-- /{name} -->")
        text = text[: match.start(1)] + (f"\n\n{content}\n\n" if "\n" in content else content) + text[match.end(1) :]
    return text


def main(source: str = str(FOLDER / "results.jsonl")) -> None:
    results = Results.load(Path(source))
    if missing := [row for row in ROWS if row not in results.rows or results.rows[row].failures or not results.rows[row].lines]:
        sys.exit(f"these rows failed or were not run: {', '.join(missing)}\nrepeat the run's command with --resume")
    for row in results.rows.values():
        row.lines = {name: line for name, line in row.lines.items() if not UNPUBLISHED.search(name)}
    page, sizes, readme = ROOT / "docs/internals/performance.md", ROOT / "docs/operate/sizing.md", ROOT / "README.md"
    files = {
        page: filled(page, {"conditions": results.describe(), **{name: results.table(rows) for name, rows in TABLES.items()}}),
        sizes: filled(sizes, {"sizes": sizing.table(partial(first_figure, results, "ottla"))}),
        readme: filled(readme, {"figures": headlines(results), **opening_figures(results)}),
        FOLDER / "results.jsonl": results.path.read_text(),
        **{FOLDER / f"{name}.svg": chart(results, heading, tables) for name, (heading, tables) in CHARTS.items()},
    }
    FOLDER.mkdir(exist_ok=True)
    for path, content in files.items():
        path.write_text(content)


if __name__ == "__main__":
    main(*sys.argv[1:]) if len(sys.argv) <= 2 and "--help" not in sys.argv else sys.exit(__doc__)
