"""Sample projects outside the checkout, which get a kit by the commands of docs/testing.md, and the running of steps."""

import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import traceback
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).parent
REPOSITORY = Path(os.environ["REPOSITORY"])
PAGE = (REPOSITORY / "docs/testing.md").read_text()
PATIENCE_SECONDS = 240


def run(*command, code=0, **options):
    """Returns stdout and stderr together. With `code=None`, any exit code will do."""
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(command, text=True, timeout=PATIENCE_SECONDS, **streams, **options)
    print(f"$ {' '.join(map(str, command))}\n{done.stdout}", file=sys.stderr)
    assert code in (None, done.returncode), f"{command[0]} ended with {done.returncode}: {done.stdout[-600:]}"
    return done.stdout


def release(binary, output, *options, code=0):
    version = run(binary, "--version").split()[-1]
    return run(REPOSITORY / "deploy/release", version, f"--binary={binary}", f"--output={output}", *options, code=code)


def examples(language):
    found = re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    assert found, f"docs/testing.md has no example in {language}"
    return found


@dataclass
class Project:
    folder: Path
    environment: dict

    def run(self, *command, code=0, **variables):
        return run(*command, code=code, cwd=self.folder, env={**self.environment, **variables})

    def install(self, word):
        [commands] = [block for block in examples("sh") if word in block]
        self.run("bash", "-euc", commands)

    def test(self, label, passed, *command):
        """Reports each test that the pattern `passed` finds in the runner's output. Its exit code decides the step."""
        # A kit that heeded these would fail. The proxy's port is ours, and nothing listens on it.
        with socket.socket() as proxy:
            proxy.bind(("127.0.0.1", 0))
            address = f"http://127.0.0.1:{proxy.getsockname()[1]}"
            proxies = {"http_proxy": address, "HTTP_PROXY": address, "no_proxy": "", "NO_PROXY": "", "NODE_USE_ENV_PROXY": "1"}
            output = self.run(*command, KAFKA_NUM_PARTITIONS="many", OTTLA_BROKERS="many", CLUSTER_ID="not an id", **proxies)
        names = re.findall(passed, output, re.MULTILINE)
        assert names, "no test has run"
        for name in names:
            print(f"PASS {label}: {name}", flush=True)


class Samples:
    """Makes the projects, each in a folder of its own with the release as `dist`."""

    def __init__(self, binary, work):
        self.binary, self.work, self.dist = binary, work, work / "dist"
        self.room = Path(run(HERE / "setup.sh").splitlines()[-1])

    def project(self, language, **variables):
        folder = shutil.copytree(HERE / language, Path(tempfile.mkdtemp(dir=self.work)) / "a project")
        (folder / "dist").symlink_to(self.dist)
        (folder.parent / "tmp").mkdir()
        inherited = {name: value for name, value in os.environ.items() if name not in ("OTTLA_BIN", "PYTHONPATH")}
        return Project(folder, {**inherited, "TMPDIR": str(folder.parent / "tmp"), **variables})

    def python(self):
        tools = self.room / "python"
        project = self.project("python", PATH=f"{tools}/bin:{os.environ['PATH']}", PIP_PYTHON="venv/bin/python")
        project.run(sys.executable, "-m", "venv", "--without-pip", "venv")
        [own], [cached] = project.folder.glob("venv/lib/*/site-packages"), tools.glob("lib/*/site-packages")
        (own / "tools.pth").write_text(f"{cached}\n")
        project.install("pip install")
        (project.folder / "test_page.py").write_text("\n\n".join(examples("python")))
        return project

    def node(self, tools=None):
        project = self.project("node", npm_config_offline="true", npm_config_audit="false", KAFKAJS_NO_PARTITIONER_WARNING="1")
        (project.folder.parent / "node_modules").symlink_to((tools or self.room / "node") / "node_modules")
        (project.folder / "package.json").write_text('{ "private": true }\n')
        project.install("npm install")
        (project.folder / "page.test.mjs").write_text("\n".join(examples("js")))
        return project

    def go(self):
        # The module cache is this run's own, because it would keep the first binary of a version for ever.
        modules, builds = run("go", "env", "GOMODCACHE", "GOCACHE").splitlines()
        caches = {"GOMODCACHE": str(self.work / "modules"), "GOCACHE": builds, "XDG_CACHE_HOME": str(self.work / "cache")}
        project = self.project("go", GOPROXY=f"file://{modules}/cache/download", GOFLAGS="-modcacherw -buildvcs=false", **caches)
        shutil.copytree(self.room / "go", project.folder, dirs_exist_ok=True)
        project.install("go get")
        (project.folder / "page_test.go").write_text("\n".join(examples("go")))
        return project


def main(steps):
    """Each step gets the `Samples`. The first one makes the release, so it always runs."""
    binary, pattern, failures = Path(sys.argv[1]).resolve(), sys.argv[2], 0
    with tempfile.TemporaryDirectory(prefix="ottla-kits-") as work:
        samples = Samples(binary, Path(work))
        for step in steps:
            name, started = step.__name__.replace("_", " "), time.monotonic()
            if step is not steps[0] and not re.search(pattern, name):
                continue
            try:
                step(samples)
                print(f"PASS {name}", flush=True)
            except (AssertionError, OSError, ValueError, subprocess.TimeoutExpired) as error:
                failures += 1
                traceback.print_exc()
                print(f"FAIL {name} -- {error!r}", flush=True)
            print(f"{name}: {time.monotonic() - started:.1f} s", file=sys.stderr)
    sys.exit(min(failures, 1))
