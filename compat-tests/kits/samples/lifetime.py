"""What every kit promises about the broker's process, checked from outside.

A sample's holder starts a broker, prints its data directory, reads stdin to the end, and exits without stopping the broker.
"""

import contextlib
import os
import signal
import subprocess
import time

from processes import has_ended, status
from verdicts import PATIENCE_SECONDS


def check(test, project, binary, holder):
    before = set(os.listdir(project.environment["TMPDIR"]))
    test(project, binary, holder)
    left = [name for name in set(os.listdir(project.environment["TMPDIR"])) - before if "ottla" in name]
    assert not left, f"it left {left}"


@contextlib.contextmanager
def holding(project, holder, **variables):
    """Yields the holder once its broker is ready. After the block, the broker must end and remove its data."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(holder, cwd=project.folder, env={**project.environment, **variables}, process_group=0, **pipes) as process:
        data_dir = process.stdout.readline().strip()
        assert os.path.isdir(data_dir), f"the holder printed {data_dir!r}"
        statuses = {pid: status(pid) for pid in os.listdir("/proc") if pid.isdigit()}
        [broker] = [pid for pid, (name, _, parent) in statuses.items() if parent == process.pid and name.startswith("ottla")]
        yield process
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not has_ended(broker):
            if time.monotonic() > deadline:
                os.kill(int(broker), signal.SIGKILL)
                raise AssertionError("the broker has outlived its holder")
            time.sleep(0.01)
        assert not os.path.exists(data_dir), f"{data_dir} is left"


def script(project, text):
    path = project.folder / "ottla-script"
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def no_broker_outlives_kill_9(project, _, holder):
    with holding(project, holder) as process:
        process.kill()


def no_broker_outlives_kill_9_of_the_process_group(project, _, holder):
    with holding(project, holder) as process:
        os.killpg(process.pid, signal.SIGKILL)


def a_forgotten_broker_neither_stays_nor_holds_up_the_exit(project, _, holder):
    with holding(project, holder) as process:
        process.stdin.close()
        assert process.wait(PATIENCE_SECONDS) == 0


def a_megabyte_on_stderr_blocks_nothing(project, binary, holder):
    (project.folder / "ottla").unlink(missing_ok=True)
    (project.folder / "ottla").symlink_to(binary)
    with holding(project, holder, OTTLA_BIN=script(project, 'yes | head -c 1000000 >&2; echo noise; exec ./ottla "$@"')) as process:
        process.kill()


def a_failed_start_quotes_the_end_of_stderr(project, _, holder):
    said = project.run(*holder, code=1, OTTLA_BIN=script(project, "(echo first words; seq 5000; echo last words) >&2; exit 37"))
    assert "last words" in said and "first words" not in said and " 37" in said, said[:300]
    # The log is a temporary file, so a full disk swallows the complaint about it.
    assert "tmp full?" in project.run(*holder, code=1, OTTLA_BIN=script(project, "exit 1"))


def a_missing_binary_is_named(project, _, holder):
    assert "cannot run ./nowhere" in project.run(*holder, code=1, OTTLA_BIN="./nowhere")


TESTS = [
    no_broker_outlives_kill_9,
    no_broker_outlives_kill_9_of_the_process_group,
    a_forgotten_broker_neither_stays_nor_holds_up_the_exit,
    a_megabyte_on_stderr_blocks_nothing,
    a_failed_start_quotes_the_end_of_stderr,
    a_missing_binary_is_named,
]
