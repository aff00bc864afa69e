"""A lane is one set of tools on one broker, with names and a scratch folder of its own."""

import os
import random
import re
import shlex
import string
import time
from dataclasses import dataclass, field, replace
from pathlib import Path

from case_file import Case
from programs import Job, KafkaTools, Outcome, start_process

UNTIL_SECONDS = 30
# Fewer than a million names have the hash, so a run would now and then draw one twice.
USED_NAMES: set[str] = set()


@dataclass(frozen=True)
class Broker:
    name: str
    address: str
    data: str


def java_hash(text: str) -> int:
    return sum(ord(letter) * 31**place for place, letter in enumerate(reversed(text))) % 2**32


def fresh_name() -> str:
    """Twelve random letters that always have the same hash in Java.

    Kafka's tools print in the order of hash tables, and the hash picks a group's coordinator. With one hash,
    neither differs between lanes or between runs.
    """
    while True:
        start = "n" + "".join(random.choices(string.ascii_lowercase, k=5))
        missing = (java_hash("name") - java_hash(start + "aaaaaa")) % 2**32
        digits = [missing // 31**place % 31 for place in reversed(range(6))]
        if missing < 31**6 and max(digits) < 26 and start not in USED_NAMES:
            USED_NAMES.add(start)
            return start + "".join(string.ascii_lowercase[digit] for digit in digits)


@dataclass
class Lane:
    broker: Broker
    kafka_tools: KafkaTools
    # Ottla's binary, or None in a lane of Kafka's tools.
    binary: str | None
    work: Path
    name: str = field(default_factory=fresh_name)
    captures: dict[str, str] = field(default_factory=dict)
    jobs: dict[str, Job] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.folder = self.work / self.name
        self.folder.mkdir()
        places = {"DIR": str(self.folder), "DATA": self.broker.data, "BROKER": self.broker.address, "NAME": self.name}
        self.variables = {name: value for name, value in places.items() if value}
        self.captures |= {"REPOSITORY": os.environ["REPOSITORY"], "BINARY": str(Path(self.binary or "").absolute())}

    def __str__(self) -> str:
        return f"{'Ottla' if self.binary else 'Kafka'}'s tool on {self.broker.name}"

    def expand(self, text: str) -> str:
        for name, value in (self.captures | self.variables).items():
            text = text.replace(f"@{name}@", value)
        return text

    def contract(self, text: str) -> str:
        for name, value in self.variables.items():
            text = text.replace(value, f"@{name}@")
        return text

    def version_of(self, case: Case) -> Case | None:
        """The case as it holds in this lane, if the lane takes part."""
        if case.ours_only and not self.binary:
            return None
        if not self.binary:
            return case
        return replace(case, stderr=case.warning or case.stderr, code=case.code if case.our_code is None else case.our_code)

    def play(self, case: Case) -> Outcome:
        for name, content in case.files.items():
            path = self.folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(self.expand(content).encode())
        if case.background:
            self.jobs[case.name] = self.start(case)
            return Outcome(0, "", "")
        deadline = time.monotonic() + UNTIL_SECONDS
        outcome = self.attempt(case)
        while case.until and surprise(case, outcome) and time.monotonic() < deadline:
            time.sleep(0.1)
            outcome = self.attempt(case)
        if found := re.search(case.stdout or "", outcome.stdout, re.MULTILINE):
            self.captures |= found.groupdict("")
        if outcome.code == 0 and (creation := re.match(r"topics .*--create .*--topic (\S+)", case.prepare)):
            self.await_leaders(creation[1])
        return outcome

    def await_leaders(self, topic: str) -> None:
        """Kafka confirms a topic before its leaders serve. If they refuse only the Java producer's first batch, it is never written."""
        command = f"get-offsets --bootstrap-server @BROKER@ --topic {topic}"
        self.play(Case(name="its leaders", prepare=command, until=True))

    def attempt(self, case: Case) -> Outcome:
        outcome = self.start(case).wait()
        lines = self.contract(outcome.stdout).splitlines(keepends=True)
        stdout = "".join(line for line in lines if re.search(case.lines, line))
        return Outcome(outcome.code, stdout, self.contract(outcome.stderr))

    def start(self, case: Case) -> Job:
        stdin = self.expand(case.stdin).encode()
        if case.stop:
            job = self.jobs.pop(case.stop)
            job.terminate()
            return job
        if case.shell:
            return start_process(["env", "-C", str(self.folder), "bash", "-ec", self.expand(case.shell)], stdin)
        if case.run and self.binary:
            return start_process([self.binary, "tools", *self.words(case.run)], stdin)
        return self.kafka_tools.start(self.words(case.prepare or case.kafka_run or case.run), stdin)

    def words(self, command: str) -> list[str]:
        return [self.expand(word) for word in shlex.split(command)]

    def close(self) -> None:
        for job in self.jobs.values():
            job.terminate()
        for job in self.jobs.values():
            job.wait()


def surprise(case: Case, outcome: Outcome) -> str | None:
    """How an outcome departs from what the case expects."""
    output = f"stdout {outcome.stdout[:600]!r}, stderr {outcome.stderr[:400]!r}"
    if outcome.code != case.code:
        return f"exit code {outcome.code}, not {case.code}; {output}"
    for pattern, text in ((case.stdout, outcome.stdout), (case.stderr, outcome.stderr)):
        if pattern and not re.search(pattern, text, re.MULTILINE):
            return f"no match of /{pattern}/; {output}"
    return None
