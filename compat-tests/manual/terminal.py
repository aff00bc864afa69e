"""terminal.py PAGE : types a page's commands into one shell in the current folder. The caller ends what they leave running."""

import select
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from blocks import Mode, blocks_of, missing_line
from verdicts import PATIENCE_SECONDS, eventually

# A block may compile and start a JVM.
BLOCK_SECONDS = 5 * PATIENCE_SECONDS


class Terminal:
    def __init__(self):
        self.logs = Path(tempfile.mkdtemp(prefix=f"{Path.cwd().name}-logs-", dir="..")).resolve()
        self.shell = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, name, commands, ending=";"):
        """Returns whether all commands succeeded, and the file with their output."""
        script = self.logs / f"{name}.sh"
        log = self.logs / f"{name}.log"
        script.write_text(f"set -o pipefail; trap 'block_status=1' ERR\n{commands}")
        log.write_text("")
        line = f"block_status=0; . {shlex.quote(str(script))} < /dev/null >> {shlex.quote(str(log))} 2>&1 {ending} echo $block_status"
        print(line, file=self.shell.stdin, flush=True)
        if not select.select([self.shell.stdout], [], [], BLOCK_SECONDS)[0]:
            sys.exit(f"line {name} does not end: {tail(log)}")
        return self.shell.stdout.readline() == "0\n", log

    def check(self, block):
        has_succeeded, log = self.run(block.line, block.text)
        assert has_succeeded != (block.mode is Mode.FAILURE), f"the wrong exit code after: {tail(log)}"
        # A block may start a program with `&`, which prints later.
        has_job = any(line.endswith(" &") for line in block.text.splitlines())
        eventually(lambda: expect_output(block.output, log), PATIENCE_SECONDS if has_job else 0)

    def follow(self, block):
        if block.mode is Mode.FILE:
            has_succeeded, log = self.run(block.line, f"printf %s {shlex.quote(block.text)} > {shlex.quote(block.argument)}")
            assert has_succeeded, tail(log)
        elif block.mode is Mode.BACKGROUND:
            _, log = self.run(block.line, block.text, "&")
            expected = block.argument or block.output or "ottla ready ..."
            eventually(lambda: expect_output(expected, log), 2 * PATIENCE_SECONDS)
        elif block.mode is Mode.RETRY:
            eventually(lambda: self.check(block), 2 * PATIENCE_SECONDS, pause_seconds=0.5)
        elif block.is_command:
            self.check(block)


def tail(log):
    return log.read_text(errors="replace")[-1200:]


def expect_output(expected, log):
    missing = missing_line(expected, log.read_text(errors="replace"))
    assert missing is None, f"`{missing}` is not in: {tail(log)}"


def main(page):
    terminal = Terminal()
    # A broker would take the suites' pinned versions for settings.
    terminal.run("pins", "export -n ${!KAFKA_@}")
    setting = Path(__file__).parent / "pages" / f"{page.parent.name}-{page.stem}.sh"
    if setting.exists():
        has_succeeded, log = terminal.run(0, setting.read_text())
        assert has_succeeded, f"{setting.name} fails: {tail(log)}"
    for block in blocks_of(page):
        try:
            terminal.follow(block)
        except AssertionError as error:
            sys.exit(f"line {block.line}: {error}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
