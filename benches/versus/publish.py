#!/usr/bin/env -S python3 -B
"""publish.py [RESULTS] : writes a run's figures into docs/internals/performance.md, its charts, docs/operate/sizing.md and README.md.

The page has several runs, which are kept in docs/internals/performance. RESULTS replaces the one whose rows it has."""

import re
import statistics
import sys
from collections.abc import Collection
from functools import partial
from pathlib import Path

import charts
import sizing
from results import Results, markdown, number, ratio_cell, title
from rows import PERCENTILES

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / "docs/internals/performance"
# The rows of each table, by the name in its marker. A run without --rows measures these.
TABLES = {
    "node": "produce-100 produce-1kx12 produce-lz4 produce-librdkafka produce-java consume-1k latency commit".split(),
    "tls": ["tls-produce", "tls-consume"],
    "replication": "replicated-16k replicated-librdkafka replicated-java replicated-flush replicated-latency".split(),
    "lifecycle": ["start", "idle"],
    "clusters": ["cluster-start", "cluster-create", "replicated-failover"],
    "coordinators": ["group-commits", "share-50x500", "txn-10"],
    "growth": ["growth-partitions"],
    "control": ["control", "seed"],
    "registry": ["registry"],
    "console": ["console"],
    "image": ["image"],
}
ROWS = [row for rows in TABLES.values() for row in rows]
# The production loads have a run of their own. Of each, the table has the figures whose names end like this.
PRODUCTION_ROWS = {
    "crowd": ["", ", p99"],
    "wide": [""],
    "busy-disk": [", p99.9"],
    "cold-disk": [", p99.9"],
    "sustained": ["", ": processor"],
    "crowd-3": ["", ", p99"],
}
# These take long on a small machine, so they have a run of their own too.
CLUSTER_ROWS = {
    "wide-3": ["", ", p99"],
    "busy-disk-3": [", p99.9"],
    "cold-disk-3": [", p99.9"],
}
SUSTAINED_ROWS = {"sustained-3": [""]}
MIRRORING_ROWS = ["mirror", "mirror-wide", "mirror-open"]
FAR_MIRROR_ROWS = ["mirror-far"]
DISTANCE_ROWS = ["distance-2", "distance-40"]
FLUSH_ROWS = {"steady": [", p50", ", p99"], "steady-flush": [", p50", ", p99"], "busy-disk-new": [", p99.9"]}
TIERING_ROWS = ["tiered-directory", "tiered-s3", "tiered-small", "tiered-restore"]
LATENCY_PANELS = {
    "crowd": "many clients",
    "busy-disk": "busy disk",
    "cold-disk": "busy disk with cold reads",
}
MACHINE = re.compile(r"(?P<cores>.+?) of an? (?P<processor>.+) with (?P<rest>.+)")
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


def first_figure(results: Results, broker: str, row_name: str, ending: str = "") -> float:
    """With an `ending`, it is the figure whose name adds that to the first's."""
    row = results.rows[row_name]
    return row.median(next(iter(row.lines)) + ending, broker) or sys.exit(f"the row {row_name} lacks the broker {broker}")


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
    return charts.draw_bars(heading, groups)


def filled(path: Path, contents: dict[str, str]) -> str:
    text = path.read_text()
    for name, content in contents.items():
        match = re.search(f"<!-- {name} -->(.*?)<!-- /{name} -->", text, re.S)
        if not match:
            sys.exit(f"{path} lacks the markers <!-- {name} --> and <!-- /{name} -->")
        text = text[: match.start(1)] + (f"\n\n{content}\n\n" if "\n" in content else content) + text[match.end(1) :]
    return text


def latency_chart(results: Results) -> str:
    panels = {}
    for name, caption in LATENCY_PANELS.items():
        brokers = filter(results.rows[name].is_valid, ["kafka", "ottla"])
        panels[caption] = {broker: [first_figure(results, broker, name, f", {at}") for at in PERCENTILES] for broker in brokers}
    return charts.draw_curves("One node: end-to-end latency by percentile, in ms (less is better)", PERCENTILES, panels)


def production_table(results: Results, rows: dict[str, list[str]]) -> str:
    table = [["", "unit", "Kafka", "Ottla", "Ottla ÷ Kafka"]]
    for row_name, endings in rows.items():
        row = results.rows[row_name]
        for name in (next(iter(row.lines)) + ending for ending in endings):
            ratio = row.ratio(name, "ottla", "kafka")
            cells = (row.cell(name, broker) for broker in ("kafka", "ottla"))
            table.append([name, row.lines[name]["unit"], *cells, ratio_cell(ratio)])
    return markdown(table)


def describe_runs(runs: dict[str, Results]) -> str:
    """Says once what the runs have in common, and gives each a row for the rest."""
    machines, software = set(), set()
    table = [["samples", "date", "processor", "Java", "binary", "runs of a load", "other work"]]
    for name, run in runs.items():
        facts = run.conditions
        machine = MACHINE.fullmatch(facts["machine"]) or sys.exit(f"{run.path} names no processor")
        machines.add(f"{machine['cores']}, {machine['rest']}")
        software.add(f"Apache Kafka {facts['kafka']} and librdkafka {facts['librdkafka']}")
        binaries = "; ".join(f"{title(broker)}: `{identity}`" for broker, identity in facts["binaries"].items())
        lines = [line for row in run.rows.values() for line in row.lines.values()]
        count = min(facts["runs"], max(len(samples) for line in lines for samples in line["values"].values()))
        repeats = ("1" if count == 1 else f"up to {count}") + (f", at {facts['scale']:g} times its size" if facts["scale"] != 1 else "")
        shares = [share for row in run.rows.values() for share in row.others()]
        others = f"{statistics.mean(shares) * 100:.0f} %" if shares else "–"
        link = f"[{name}](performance/{name}.jsonl)"
        table.append([link, facts["date"], machine["processor"], facts["java"], binaries, repeats, others])
    common = f"The machine has {', or '.join(sorted(machines))}.\nThe other software is {', or '.join(sorted(software))}."
    return f"{common}\n\n{markdown(table)}"


def chosen_run(given: Results | None, kept_name: str, rows: Collection[str]) -> Results:
    results = given if given and given.rows.keys() & rows else Results.load(FOLDER / kept_name)
    if missing := [row for row in rows if row not in results.rows or results.rows[row].failures or not results.rows[row].lines]:
        sys.exit(f"these rows failed or were not run: {', '.join(missing)}\nrepeat the run's command with --resume")
    return results


def main(source: str | None = None) -> None:
    given = Results.load(Path(source)) if source else None
    results = chosen_run(given, "results.jsonl", ROWS)
    production = chosen_run(given, "production.jsonl", PRODUCTION_ROWS)
    side_rows: dict[str, Collection[str]] = {
        "cluster": CLUSTER_ROWS,
        "sustained": SUSTAINED_ROWS,
        "mirroring": MIRRORING_ROWS,
        "far-mirror": FAR_MIRROR_ROWS,
        "distance": [*DISTANCE_ROWS, *FLUSH_ROWS],
        "tiering": TIERING_ROWS,
    }
    side_runs = {name: chosen_run(given, f"{name}.jsonl", rows) for name, rows in side_rows.items()}
    if given and given not in (results, production, *side_runs.values()):
        sys.exit(f"{source} has none of the published rows")
    for row in results.rows.values():
        row.lines = {name: line for name, line in row.lines.items() if not UNPUBLISHED.search(name)}
    page, sizes, readme = ROOT / "docs/internals/performance.md", ROOT / "docs/operate/sizing.md", ROOT / "README.md"
    tables = {"production": production_table(production, PRODUCTION_ROWS), **{name: results.table(rows) for name, rows in TABLES.items()}}
    tables["cluster"] = production_table(side_runs["cluster"], CLUSTER_ROWS)
    tables["sustained"] = production_table(side_runs["sustained"], SUSTAINED_ROWS)
    tables["mirroring"] = side_runs["mirroring"].table(MIRRORING_ROWS).replace("| Kafka |", "| MirrorMaker 2 |")
    tables["far-mirror"] = side_runs["far-mirror"].table(FAR_MIRROR_ROWS)
    tables["distance"] = side_runs["distance"].table(DISTANCE_ROWS)
    tables["flushes"] = production_table(side_runs["distance"], FLUSH_ROWS)
    tables["tiering"] = side_runs["tiering"].table(TIERING_ROWS)
    tables["runs"] = describe_runs({"results": results, "production": production, **side_runs})
    size_table = sizing.table(first_figure(production, "ottla", "sustained", ": processor"), partial(first_figure, results, "ottla"))
    files = {
        page: filled(page, tables),
        sizes: filled(sizes, {"sizes": size_table}),
        FOLDER / "production.jsonl": production.path.read_text(),
        **{FOLDER / f"{name}.jsonl": run.path.read_text() for name, run in side_runs.items()},
        FOLDER / "latency.svg": latency_chart(production),
        readme: filled(readme, {"figures": headlines(results), **opening_figures(results)}),
        FOLDER / "results.jsonl": results.path.read_text(),
        **{FOLDER / f"{name}.svg": chart(results, heading, tables) for name, (heading, tables) in CHARTS.items()},
    }
    FOLDER.mkdir(exist_ok=True)
    for path, content in files.items():
        path.write_text(content)


if __name__ == "__main__":
    main(*sys.argv[1:]) if len(sys.argv) <= 2 and "--help" not in sys.argv else sys.exit(__doc__)
