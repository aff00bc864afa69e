"""Benchmarks Apache Kafka, the null broker and Ottla under the same client.

Started by `run`, which builds the programs. Saves every sample, and prints a Markdown table with the
median and the worst value of each figure. Timings depend on the machine, ratios less so."""

import argparse
import datetime
import hashlib
import os
import re
import signal
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

import brokers
import cluster
import cold
import commit
import counts
import distance
import groups
import growth
import lifecycle
import loads
import mirroring
import production
import publish
import replication
import scripts
import security
import shares
import sizes
import spring
import tiering
import transactions
from results import Results
from rows import Row
from schedule import Schedule, log

# Rows run in this order within their stage. --rows accepts the name of a set, too.
ROW_SETS = {
    "loads": {**loads.ROWS, **commit.ROWS, **cold.ROWS, **sizes.ROWS},
    "production": production.ROWS,
    "security": security.ROWS,
    "groups": groups.ROWS,
    "shares": shares.ROWS,
    "transactions": transactions.ROWS,
    "lifecycle": lifecycle.ROWS,
    "replication": replication.ROWS,
    "distance": distance.ROWS,
    "cluster": cluster.ROWS,
    "features": {**scripts.ROWS, **spring.ROWS},
    "growth": growth.ROWS,
    "mirroring": mirroring.ROWS,
    "tiering": tiering.ROWS,
}
ROWS = {name: row for rows in ROW_SETS.values() for name, row in rows.items()}
COUNTED_ROWS = {
    name: Row(load.name, partial(counts.run, load), ("null", "ottla"), runs_max=1)
    for name, load in loads.LOADS.items()
}
STAGES = ["node", "cluster", None]


def parse_options():
    parser = argparse.ArgumentParser(prog="benches/versus/run", description=__doc__.split("\n")[0])
    parser.add_argument(
        "--rows",
        default="",
        help=f"comma-separated rows, or one of {', '.join(ROW_SETS)}; default: those with * in --list",
    )
    parser.add_argument(
        "--brokers",
        default="null,kafka,ottla",
        help="comma-separated, in this order (null,kafka,ottla); NAME=PATH is another binary of Ottla",
    )
    parser.add_argument("--runs", type=int, default=5, help="runs of each load, interleaved (5)")
    parser.add_argument(
        "--warm-up", type=float, default=240, help="seconds a node for Kafka to settle in a row (240)"
    )
    parser.add_argument(
        "--results",
        type=Path,
        default=publish.ROOT / f"target/versus/{datetime.datetime.now():%Y%m%d-%H%M%S}.jsonl",
        help="the file for all samples; default: a new one in target/versus",
    )
    parser.add_argument(
        "--resume",
        action="store_true",
        help="measures only the rows that --results lacks, or that failed or did not settle",
    )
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
    options = parser.parse_args()
    if not (options.runs > 0 and options.scale > 0):
        parser.error("--runs and --scale must be above 0")
    names = [entry.partition("=")[0] for entry in options.brokers.split(",")]
    if len(set(names)) < len(names):
        parser.error("each of --brokers needs a name of its own")
    return options


def main():
    options = parse_options()
    known = COUNTED_ROWS if options.instructions else ROWS
    if options.list:
        for name, row in known.items():
            print(f"{'*' if name in publish.ROWS else ' '} {name:24} {row.description}")
        return 0
    requested = [row for name in options.rows.split(",") if name for row in ROW_SETS.get(name, [name])]
    kinds = {name: brokers.kind_of(name) for name in options.brokers.split(",")}
    if invalid := set(requested) - set(known) | {name for name in kinds if not kinds[name]}:
        log(f"error: unknown: {', '.join(sorted(invalid))}\n hint: see --list")
        return 2
    names = [name for name in known if name in (requested or publish.ROWS)]
    names.sort(key=lambda name: STAGES.index(known[name].stage))
    for number in signal.SIGHUP, signal.SIGINT, signal.SIGTERM:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, lambda number, _: sys.exit(128 + number))  # run the cleanup below
    with tempfile.TemporaryDirectory(prefix="ottla-versus-", dir=options.dir) as work:
        results = open_results(options, describe_conditions(options, kinds.values(), work))
        schedule = Schedule(os.path.abspath(work), options.runs, options.scale, options.warm_up)
        try:
            for name in names:
                earlier, row = results.rows.get(name), known[name]
                if earlier and not earlier.failures and not earlier.unsettled:
                    continue
                chosen = [kind for kind in kinds.values() if kind.family in row.families]
                if not requested and "null" not in row.families:
                    # The docs compare Ottla's binaries only where there is a limit.
                    chosen = [kind for kind in chosen if kind.name == kind.family]
                results.rows[name] = schedule.measure(row, chosen)
                results.save()
                log(f"{name} took {results.rows[name].seconds:.0f} s")
        finally:
            schedule.discard_brokers()
            log(f"The samples are in {results.path}")
    print(f"{results.describe()}\n\n{results.table(names)}")
    if failed := [name for name in names if results.rows[name].failures]:
        log(f"error: failed: {', '.join(failed)}")
    return int(bool(failed))


def open_results(options, conditions):
    if not options.resume:
        if options.results.exists():
            sys.exit(f"error: {options.results} exists\n hint: continue it with --resume, or name another file")
        options.results.parent.mkdir(parents=True, exist_ok=True)
        results = Results(options.results, conditions)
        results.save()
        return results
    if not options.results.is_file():
        sys.exit("error: --resume needs the --results of an earlier run")
    results = Results.load(options.results)
    if changed := [key for key in conditions if key != "date" and conditions[key] != results.conditions.get(key)]:
        sys.exit(f"error: the run in {results.path} differs in: {', '.join(changed)}")
    return results


def describe_conditions(options, kinds, work):
    def lines_of(*command):
        return subprocess.check_output(command, text=True).splitlines()

    def identity(binary):
        digest = hashlib.sha256(Path(binary).read_bytes()).hexdigest()
        return f"{lines_of(binary, '--version')[0]}, SHA-256 {digest[:12]}"

    cores = re.findall(r"model name\s*:\s*(.+)", Path("/proc/cpuinfo").read_text())
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    kernel, file_system = os.uname().release.split("-")[0], lines_of("df", "--output=fstype", work)[1]
    return {
        "date": str(datetime.date.today()),
        "machine": f"{len(cores)} cores of an {cores[0]} with {memory_gib:.0f} GiB, Linux {kernel} and {file_system}",
        "kafka": brokers.KAFKA_VARIABLES["KAFKA_VERSION"],
        "java": " ".join(lines_of("java", "--version")[0].split()[:2]),
        "librdkafka": os.environ["RDKAFKA_VERSION"],
        "brokers": [kind.name for kind in kinds],
        "binaries": {kind.name: identity(kind.binary) for kind in kinds if kind.family == "ottla"},
        "runs": options.runs,
        "scale": options.scale,
    }


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
