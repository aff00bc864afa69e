"""A Windows 10 of the suite's own under Wine, and brokers on it."""

import contextlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import local_broker
from checkout import REPOSITORY, run
from verdicts import PATIENCE_SECONDS

HERE = Path(__file__).resolve().parent
WORK = Path(os.environ["WORK"])
ROOM = Path(os.environ["ROOM"])
ZIG = [REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "cross/tools/bin/python", "-m", "ziglang"]


def dos(path):
    return "Z:" + str(path).replace("/", "\\")


class Windows(contextlib.AbstractContextManager):
    def __init__(self, program):
        self.program = program
        prefix = WORK / "wine"
        prefix.mkdir()
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("OTTLA_", "KAFKA", "PYTHON", "JAVA_"))}
        # The overrides keep Wine from offering to download .NET and a browser.
        own = {"WINEPREFIX": str(prefix), "WINEDEBUG": "-all", "WINEDLLOVERRIDES": "mscoree=;mshtml="}
        self.variables = inherited | own | {"WINEPATH": dos(ROOM / "windows/Library/bin")}
        # Wine's own processes would otherwise inherit the pipes of the first program, and keep them open.
        for command in (["wineserver", "--persistent"], ["wineboot", "--init"], ["wine", "winecfg", "-v", "win10"]):
            subprocess.run(command, env=self.variables, check=True, stdout=sys.stderr, timeout=PATIENCE_SECONDS)
        library = prefix / "drive_c/windows/system32/bcryptprimitives.dll"
        if not library.exists():
            run(*ZIG, "cc", "-target", "x86_64-windows-gnu", "-shared", "-o", library, HERE / "prng.c", "-ladvapi32")

    def __exit__(self, *_):
        """Ends the processes of this prefix, and no others."""
        subprocess.run(["wineserver", "--kill"], env=self.variables, check=False)

    def run(self, *command, stdin="", code=0, cwd=WORK, uses_file=False, **variables):
        """Returns all output. Under Wine, Node cannot write to a pipe of Linux, and Python cannot write to a file."""
        with tempfile.TemporaryFile() as file:
            sink = file if uses_file else subprocess.PIPE
            options = {"input": stdin.encode(), "stdout": sink, "stderr": subprocess.STDOUT, "cwd": cwd, "timeout": PATIENCE_SECONDS}
            done = subprocess.run(["wine", *command], env=self.variables | variables, check=False, **options)
            file.seek(0)
            output = (done.stdout or file.read()).decode(errors="replace")
        sys.stderr.write(output)
        assert done.returncode == code, f"{command} ended with {done.returncode}: {output[-800:]}"
        return output


class Broker(local_broker.Broker):
    def __init__(self, windows, *arguments):
        variables = [f"{name}={value}" for name, value in windows.variables.items()]
        command = ["env", "--ignore-environment", f"--chdir={WORK}", *variables, "wine", windows.program]
        super().__init__("--set=ottla.http.port=0", *arguments, command=command)
        self.windows = windows
        self.client = {"bootstrap.servers": self.bootstrap}

    def request_stop(self):
        """Windows has no SIGTERM, so this does as a kit does."""
        self.process.stdin.close()

    def tool(self, name, *arguments, **options):
        return self.windows.run(self.windows.program, "tools", name, "--bootstrap-server", self.ready["bootstrap"], *arguments, **options)

    def call(self, *arguments, **options):
        return self.windows.run(self.windows.program, "test", *arguments, "--http", self.ready["http"], **options)
