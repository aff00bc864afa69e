"""Runs files of cases with Kafka's tools and with Ottla's, on brokers that already run, and compares the outputs."""

import argparse
import itertools
import os
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import case_file
from case_file import Case
from lane import Broker, Lane, surprise
from programs import KafkaTools, Outcome

HOME = Path(__file__).resolve().parent


@dataclass(frozen=True)
class Play:
    """What came of a case in one lane."""

    lane: Lane
    case: Case
    outcome: Outcome


def must_agree(case: Case, one: Lane, other: Lane) -> bool:
    if one.broker == other.broker:
        return not (case.prepare or case.tools_differ)
    return one.binary == other.binary and not (case.prepare or case.brokers_differ)


def problems(case: Case, plays: list[Play]) -> Iterator[str]:
    for play in plays:
        if problem := surprise(play.case, play.outcome):
            yield f"{play.lane}: {problem}"
    for one, other in itertools.combinations(plays, 2):
        if must_agree(case, one.lane, other.lane):
            pairs = itertools.zip_longest(case.comparable(one.outcome.stdout), case.comparable(other.outcome.stdout))
            for number, (left, right) in enumerate(pairs, 1):
                if left != right:
                    yield f"line {number} differs: {one.lane} {left!r}, {other.lane} {right!r}"
                    break


def show(plays: list[Play]) -> None:
    for outcome in dict.fromkeys(play.outcome for play in plays):
        lanes = ", ".join(str(play.lane) for play in plays if play.outcome == outcome)
        errors = [f"stderr: {line}\n" for line in outcome.stderr.splitlines() if not line.startswith("\t")]
        print(f"--- {lanes}: exit code {outcome.code}\n{outcome.stdout}{''.join(errors[:6])}", file=sys.stderr)


def play_file(path: Path, lanes: list[Lane], options: argparse.Namespace) -> bool:
    """All lanes finish a case before any begins the next, so that they see the same cluster."""
    all_passed = True
    with ThreadPoolExecutor(len(lanes)) as threads:
        try:
            for case in case_file.load(path):
                parts = [(lane, version) for lane in lanes if (version := lane.version_of(case))]
                outcomes = [threads.submit(lane.play, version) for lane, version in parts]
                plays = [Play(*part, outcome.result()) for part, outcome in zip(parts, outcomes)]
                problem = next(problems(case, plays), None)
                if options.self_check:
                    problem = None if case.name in (problem or "") else f"the harness said: {problem}"
                if problem:
                    all_passed = False
                    print(f"FAIL {path.stem}: {case.name} -- {problem}", flush=True)
                elif plays and not (case.prepare or case.background):
                    print(f"PASS {path.stem}: {case.name}", flush=True)
                if options.show:
                    show(plays)
        finally:
            list(threads.map(Lane.close, lanes))
    return all_passed


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ottla", help="HOST:PORT[=DATA_DIR] of Ottla, or - for none")
    parser.add_argument("cases", nargs="*", help="names of files in cases/, or paths; all by default")
    parser.add_argument("--kafka", default="-", help="HOST:PORT[=DATA_DIR] of Kafka")
    parser.add_argument("--binary", help="Ottla's binary; without it only Kafka's tools run")
    parser.add_argument("--show", action="store_true", help="print every output to stderr")
    parser.add_argument("--self-check", action="store_true", help="play self-check.toml, whose cases must all fail")
    options = parser.parse_intermixed_args()
    if options.ottla == options.kafka == "-":
        parser.error("at least one broker is needed")
    return options


def main() -> int:
    options = parse_options()
    brokers = []
    for name, place in {"Kafka": options.kafka, "Ottla": options.ottla}.items():
        address, _, data = place.partition("=")
        if address != "-":
            brokers.append(Broker(name, address, data))
    paths = [Path(name) if name.endswith(".toml") else HOME / "cases" / f"{name}.toml" for name in options.cases]
    paths = [HOME / "self-check.toml"] if options.self_check else paths or sorted(HOME.glob("cases/*.toml"))
    binaries = [None, options.binary] if options.binary else [None]
    kafka_tools = KafkaTools()
    all_passed = True
    with tempfile.TemporaryDirectory(dir=os.environ.get("WORK")) as work:
        for path in paths:
            lanes = [Lane(broker, kafka_tools, binary, Path(work)) for broker in brokers for binary in binaries]
            all_passed &= play_file(path, lanes, options)
    kafka_tools.close()
    return 0 if all_passed else 1


if __name__ == "__main__":
    sys.exit(main())
