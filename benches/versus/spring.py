"""One Spring Boot suite on Spring's embedded Kafka, and on Ottla with the JVM kit as its only change."""

import os
import subprocess
import tempfile
import xml.etree.ElementTree as ElementTree
from collections.abc import Iterator
from pathlib import Path

from brokers import Broker, Ottla
from rows import WITH_KAFKA, Figure, Row

SUITE = Path(__file__).resolve().parents[2] / "compat-tests/kits/jvm"
PARTS = {"kafka": "ordinary-on-kafka", "ottla": "ordinary"}


def seconds_of_tests(binary: str, part: str, work: str) -> float:
    """As Surefire reports them: with the starts of contexts and brokers, and without Maven and the compiler."""
    with tempfile.TemporaryDirectory(dir=work) as folder:
        command = [str(SUITE / "run.sh"), binary, "", part]
        result = subprocess.run(command, env={**os.environ, "WORK": folder}, stdout=subprocess.PIPE, text=True)
        if result.returncode != 0:
            raise RuntimeError(result.stdout)
        return sum(float(ElementTree.parse(report).getroot().attrib["time"]) for report in Path(folder).rglob("TEST-*.xml"))


def measure(kind: type[Broker], work: str, scale: float) -> Iterator[Figure]:
    subprocess.run([SUITE / "setup.sh"], check=True)
    seconds = seconds_of_tests(getattr(kind, "binary", Ottla.binary), PARTS[kind.family], work)
    yield Figure("two test classes of Spring Boot 4 with @EmbeddedKafka", "s", seconds)


ROWS = {"spring": Row("a Spring Boot suite with @EmbeddedKafka, on Kafka and on the JVM kit", measure, WITH_KAFKA, runs_max=3)}
