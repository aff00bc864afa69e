"""One run of Numbers.java."""

import contextlib
import os
import re
import subprocess
from pathlib import Path

from history import new_directory
from verdicts import PATIENCE_SECONDS, expect, wait_until

TOPIC = "numbers"
PARTITIONS, SUBTASKS = range(3), range(2)
JAVA = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]


class Job(contextlib.ExitStack):
    """It is killed at the end of its `with`. Its log and its checkpoints stay."""

    def __init__(self, broker, *checkpoint: Path) -> None:
        super().__init__()
        self.folder = new_directory()
        java = [*JAVA, f"-Djava.io.tmpdir={self.folder}", "-cp", os.environ["JOB_CLASS_PATH"]]
        arguments = [broker.bootstrap, TOPIC, str(len(PARTITIONS)), str(len(SUBTASKS)), *checkpoint]
        command = ["setpriv", "--pdeathsig", "KILL", *java, "Numbers", *arguments]
        log = self.enter_context((self.folder / "job.log").open("w"))
        self.process = self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, cwd=self.folder))
        self.callback(self.process.kill)

    def log(self) -> str:
        return (self.folder / "job.log").read_text(errors="replace")

    def checkpoint(self, number: int) -> Path:
        return self.folder / "checkpoints" / f"chk-{number}"

    def ends(self) -> dict[int, int]:
        """The first number that each checkpoint does not cover. The checkpoint may be incomplete yet."""
        return {int(number): int(end) for number, end in re.findall(r"checkpoint (\d+) ends before (\d+)\n", self.log())}

    def busy_checkpoints(self) -> list[int]:
        """The complete checkpoints for which every subtask has a transaction. On a busy machine, some have none."""
        ends = self.ends()
        busy = [number for number, end in ends.items() if end - ends.get(number - 1, end) >= len(SUBTASKS)]
        return [number for number in busy if (self.checkpoint(number) / "_metadata").exists()]

    def wait_until(self, condition, what: str):
        def holds():
            assert self.process.poll() is None, f"the job has ended before {what}; see {self.folder}/job.log"
            return condition()

        return wait_until(holds, what)

    def stop(self) -> None:
        self.process.stdin.close()
        expect(self.process.wait(PATIENCE_SECONDS), 0, f"the exit code after {self.folder}/job.log")
