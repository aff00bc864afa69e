"""One Spring Boot suite on Spring's embedded Kafka, and on Ottla with the JVM kit as its only change."""

import os
import statistics
import subprocess
import tempfile
import xml.etree.ElementTree as ElementTree
from collections.abc import Iterator
from pathlib import Path

SUITE = Path(__file__).resolve().parents[2] / "compat-tests/kits/jvm"
LIFECYCLE_ROWS = {"spring": "a Spring Boot suite with @EmbeddedKafka, on Kafka and on the JVM kit"}
PARTS = {"kafka": "ordinary-on-kafka", "ottla": "ordinary"}


def seconds_of_tests(part: str, work: str) -> float:
    """As Surefire reports them: with the starts of contexts and brokers, and without Maven and the compiler."""
    with tempfile.TemporaryDirectory(dir=work) as folder:
        command = [str(SUITE / "run.sh"), os.environ["OTTLA_BINARY"], part]
        printed = subprocess.run(command, env={**os.environ, "WORK": folder}, stdout=subprocess.PIPE, text=True, check=True).stdout
        if "FAIL " in printed:
            raise RuntimeError(printed)
        return sum(float(ElementTree.parse(report).getroot().attrib["time"]) for report in Path(folder).rglob("TEST-*.xml"))


def rows(broker: str, work: str, selected: list[str], runs: int) -> Iterator[tuple[str, str, str]]:
    if "spring" in selected and broker in PARTS:
        subprocess.run([SUITE / "setup.sh"], check=True)
        times = [seconds_of_tests(PARTS[broker], work) for _ in range(runs)]
        text = f"{statistics.median(times):.1f} (slowest {max(times):.1f})"
        yield "two test classes of Spring Boot 4 with @EmbeddedKafka", f"s, median of {runs}", text
