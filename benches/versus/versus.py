"""Benchmarks Apache Kafka, the null broker and Ottla under the same client.

Started by `run`, which builds the programs. Prints a Markdown table with the median and maximum of
each figure and its ratio to the null broker. Timings depend on the machine, ratios less so."""

import argparse
import itertools
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
from functools import partial

import brokers
import cluster
import cold
import commit
import counts
import groups
import growth
import lifecycle
import loads
import replication
import security
import shares
import sizes
import spring
import transactions

LIFECYCLE_ROWS = {
    "start": "exec → first Metadata response, with fsyncs",
    "stop": "SIGTERM → exit",
    "idle": "memory and processor when idle",
    "connections": f"memory of {lifecycle.CONNECTIONS} idle connections",
    "many": f"{lifecycle.MANY_PARTITIONS} partitions",
    "more": f"{lifecycle.MORE_PARTITIONS} partitions (Ottla)",
    "terabyte": "a log of 1 TB: start, seeks by offset and time (Ottla)",
    **groups.LIFECYCLE_ROWS,
    **transactions.LIFECYCLE_ROWS,
    **growth.LIFECYCLE_ROWS,
    **cluster.LIFECYCLE_ROWS,
    **replication.LIFECYCLE_ROWS,
    **security.LIFECYCLE_ROWS,
    **spring.LIFECYCLE_ROWS,
}
# Rows that share running brokers: name → (description, function of broker, scale and run id).
LOAD_ROWS = {
    **{row: (load.name, partial(loads.run, load)) for row, load in loads.LOADS.items()},
    "latency": (f"end to end at {loads.LATENCY_RATE} records/s", loads.measure_latency),
    "commit": (
        f"acknowledged requests/s with flush.messages=1, {commit.PRODUCERS_MAX} producers beside 1",
        commit.run,
    ),
    "cold": (
        f"end to end at {loads.LATENCY_RATE} records/s beside a consumer of cold data",
        cold.run,
    ),
    "grown": ("produce and consume at 100 MB and at 10 GB", sizes.measure_log_growth),
    **groups.LOAD_ROWS,
    **shares.LOAD_ROWS,
    **transactions.LOAD_ROWS,
}
# Rows that write little while they measure, and so need neither the produce warm-up nor a prefaulted page cache.
LIGHT_ROWS = {*groups.LOAD_ROWS, *shares.LOAD_ROWS, *transactions.LOAD_ROWS}
# Aliases that --rows accepts.
ROW_SETS = {
    "groups": groups.ROWS,
    "shares": list(shares.LOAD_ROWS),
    "transactions": transactions.ROWS,
    "cluster": cluster.ROWS,
    "replication": replication.ROWS,
    "security": security.ROWS,
}
WARM_UP = loads.Load("warm-up", 100, 1_500_000, partitions=1)


def parse_options():
    parser = argparse.ArgumentParser(prog="benches/versus/run", description=__doc__.split("\n")[0])
    parser.add_argument(
        "--rows",
        default="",
        help=f"comma-separated rows, or one of {', '.join(ROW_SETS)}; default: all (see --list)",
    )
    parser.add_argument("--brokers", help="comma-separated, in this order (null,kafka,ottla)")
    parser.add_argument("--runs", type=int, default=3, help="runs of each load, interleaved (3)")
    parser.add_argument(
        "--scale", type=float, default=1.0, help="multiplies the records of each load (1)"
    )
    parser.add_argument(
        "--dir", help="parent directory for broker data; default: a temporary directory"
    )
    parser.add_argument(
        "--instructions",
        action="store_true",
        help="counts instructions instead of seconds: rows "
        "that produce or consume, without Kafka (needs valgrind)",
    )
    parser.add_argument("--list", action="store_true", help="lists the rows")
    return parser.parse_args()


def all_rows():
    return {**{row: description for row, (description, _) in LOAD_ROWS.items()}, **LIFECYCLE_ROWS}


def main():
    options = parse_options()
    if options.list:
        for name, description in all_rows().items():
            print(f"{name:16} {description}")
        return 0
    requested = [name for name in options.rows.split(",") if name]
    known, kinds = (
        (loads.LOADS, ["null", "ottla"])
        if options.instructions
        else (all_rows(), list(brokers.KINDS))
    )
    rows = [row for name in requested for row in ROW_SETS.get(name, [name])] or list(known)
    names = options.brokers.split(",") if options.brokers else kinds
    invalid = set(rows) - set(known) | set(names) - set(kinds)
    if invalid:
        description = "cannot be counted" if options.instructions else "unknown"
        print(
            f"error: {description}: {', '.join(sorted(invalid))}\n hint: see --list",
            file=sys.stderr,
        )
        return 2
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # run the cleanup below
    work = tempfile.mkdtemp(prefix="ottla-versus-", dir=options.dir)
    try:
        table = (count_instructions if options.instructions else measure)(
            rows, [brokers.KINDS[name] for name in names], options, work
        )
    finally:
        for broker in brokers.Broker.instances:
            broker.discard()
        shutil.rmtree(work, ignore_errors=True)
    print(
        "Instructions outside the kernel; GB = 10⁹ bytes of values.\n"
        if options.instructions
        else describe_conditions(options)
    )
    table.print(names)
    return 0


def count_instructions(rows, kinds, options, work):
    table = Table()
    for row, kind in itertools.product(rows, kinds):
        for figure in counts.run(loads.LOADS[row], kind, work, options.scale):
            table.add(figure, kind.name)
            log_progress(f"{figure.name}, {kind.name}: {figure.value:.0f} {figure.unit}")
    return table


def measure(rows, kinds, options, work):
    table = Table()
    under_load = [row for row in rows if row in LOAD_ROWS]
    heavy_rows = [row for row in under_load if row not in LIGHT_ROWS]
    if under_load:
        running = [kind(work) for kind in kinds]
        try:
            for broker in running:
                broker.start()
                if heavy_rows:
                    list(loads.run(WARM_UP, broker, 1.0, "warm-up"))
                for family in (shares, transactions):
                    if set(under_load) & set(family.LOAD_ROWS):
                        family.warm_up(broker)
            for row in under_load:
                if row in heavy_rows:
                    loads.prefault_page_cache(work, 4 << 30)
                interleave(row, running, options, table)
        finally:
            for broker in running:
                broker.discard()
    for kind in kinds:
        results = (
            lifecycle.rows(kind, work, rows),
            sizes.rows(kind, work, rows, options.scale),
            groups.rows(kind, work, rows, options.scale),
            transactions.rows(kind, work, rows, options.scale),
            growth.rows(kind, work, rows, options.scale),
            cluster.rows(kind, work, rows, options.scale),
            replication.rows(kind, work, rows, options.scale),
            security.rows(kind, work, rows, options.scale),
            spring.rows(kind.name, work, rows, options.runs),
        )
        for name, unit, text in itertools.chain(*results):
            table.put(name, unit, kind.name, text)
            log_progress(f"{name}, {kind.name}: {text} {unit}")
    return table


def interleave(row, running, options, table):
    """Alternates between the brokers, so that a disturbance affects all of them and ratios compare
    adjacent runs."""
    measure_one = LOAD_ROWS[row][1]
    for number in range(options.runs):
        for broker in running:
            for figure in measure_one(broker, options.scale, f"{row}-{number}"):
                table.add(figure, broker.name)
                rate = "" if figure.rate is None else f", {figure.rate:.0f} MB/s"
                faults = "" if figure.page_faults is None else f"{figure.page_faults} page faults, "
                log_progress(
                    f"{figure.name}, run {number + 1}, {broker.name}: {figure.value:.4g} {figure.unit}{rate}, "
                    f"{faults}others {figure.others:.0%}"
                )


def log_progress(text):
    print(text, file=sys.stderr, flush=True)


def describe_conditions(options):
    kafka = f"Apache Kafka {os.environ.get('KAFKA_VERSION', '?')} (1 GiB heap, G1, warm)"
    ottla = subprocess.run(
        [os.environ["OTTLA_BINARY"], "--version"], stdout=subprocess.PIPE, text=True
    ).stdout
    load = ", ".join(f"{value:.1f}" for value in os.getloadavg())
    producer = " ".join(f"{key}={value}" for key, value in loads.PRODUCER.items())
    return (
        f"{lifecycle.describe_machine()}; {kafka}; {ottla.strip()}.\n"
        f"One node unless a row says otherwise, one client (rdkafka_performance of librdkafka), acks=all, no fsync, {producer}.\n"
        f"Broker CPU = utime + stime; GB = 10⁹ bytes of values. Median of {options.runs} interleaved runs, the slowest\n"
        f"in brackets, then MB/s. `others` is the share of the machine that neither broker nor client used.\n"
        f"Load average at the end: {load}.\n"
    )


class Table:
    def __init__(self):
        self.rows = {}

    def row(self, name, unit):
        return self.rows.setdefault(name, {"unit": unit, "cells": {}, "others": []})

    def add(self, figure, broker):
        row = self.row(figure.name, figure.unit)
        row["cells"].setdefault(broker, []).append((figure.value, figure.rate))
        if figure.others is not None:
            row["others"].append(figure.others)

    def put(self, name, unit, broker, text):
        self.row(name, unit)["cells"][broker] = text

    def print(self, names):
        ratios = [name for name in ("kafka", "ottla") if name in names and "null" in names]
        headers = ["", "unit", *names, *(f"{name} ÷ null" for name in ratios)]
        headers += ["kafka ÷ ottla"] if {"kafka", "ottla"} <= set(names) else []
        headers += ["others"]
        print(f"| {' | '.join(headers)} |\n|{'---|' * len(headers)}")
        for name, row in self.rows.items():
            cells = row["cells"]
            line = [name, row["unit"], *(format_cell(cells.get(broker)) for broker in names)]
            line += [ratio(cells, broker, "null") for broker in ratios]
            line += [ratio(cells, "kafka", "ottla")] if "kafka ÷ ottla" in headers else []
            line += [f"{statistics.mean(row['others']):.0%}" if row["others"] else ""]
            print(f"| {' | '.join(line)} |")


def format_cell(cell):
    if cell is None:
        return "–"
    if isinstance(cell, str):
        return cell
    values, rates = [value for value, _ in cell], [rate for _, rate in cell if rate is not None]
    digits = 0 if max(values) >= 100 else 1 if max(values) >= 10 else 2
    text = f"{statistics.median(values):.{digits}f}" + (
        f" ({max(values):.{digits}f})" if len(values) > 1 else ""
    )
    return f"{text}, {statistics.median(rates):.0f} MB/s" if rates else text


def ratio(cells, numerator, denominator):
    if isinstance(cells.get(numerator), list) and isinstance(cells.get(denominator), list):
        medians = [
            statistics.median(value for value, _ in cells[name])
            for name in (numerator, denominator)
        ]
        return f"{medians[0] / medians[1]:.2f}" if medians[1] else "–"
    return ""


if __name__ == "__main__":
    sys.exit(main())
