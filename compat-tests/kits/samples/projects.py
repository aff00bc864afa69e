"""Sample projects outside the checkout, which get a kit by the commands of docs/reference/kits.md, and the choice of steps."""

import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import verdicts
from verdicts import Shared, Verdict

HERE = Path(__file__).parent
REPOSITORY = Path(os.environ["REPOSITORY"])
PAGE = (REPOSITORY / "docs/reference/kits.md").read_text()
RECIPES = (REPOSITORY / "examples/pytest/test_failures.py").read_text()
PATIENCE_SECONDS = 600
# pytest cuts the reason of a failure to the width of the terminal.
PYTEST = ["env", "COLUMNS=500", "venv/bin/python", "-m", "pytest", "-rA", "--no-fold-skipped"]
# Other files belong to the runs of pytest that the sample itself starts.
PYTEST_RESULT = r"^(?:(?P<passed>PASSED)|FAILED|ERROR|SKIPPED|XFAIL|XPASS) test_(?:kit|page|container)\.py::(?P<name>\S+).*"
# TAP calls a test that was skipped `ok`.
TAP_RESULT = r"^(?:(?P<passed>ok)(?!.* # (?:SKIP|TODO))|ok|not ok) \d+ - (?:\S+ > )?(?P<name>.+?)(?: # .*)?$"
GO_RESULT = r"^--- (?:(?P<passed>PASS)|FAIL|SKIP): (?P<name>\S+)"
TSC = ["../node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "node16", "--types", "node"]
# How a test begins in Python, Go and JavaScript.
TEST_HEAD = r"""(?:def (?=test_)|func (?=Test))(\w+)|\btest\((["'])(.+?)\2"""


def finished(*command, **options):
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(command, text=True, timeout=PATIENCE_SECONDS, **streams, **options)
    print(f"$ {' '.join(map(str, command))}\n{done.stdout}", file=sys.stderr)
    return done


def output_of(done, code=0):
    assert code == done.returncode, f"{done.args[0]} ended with {done.returncode}: {done.stdout[-600:]}"
    return done.stdout


def run(*command, code=0, **options):
    """Returns stdout and stderr together."""
    return output_of(finished(*command, **options), code)


def release(binary, output, *options, code=0):
    version = run(binary, "--version").split()[1]
    return run(REPOSITORY / "deploy/release", version, f"--binary={binary}", f"--output={output}", *options, code=code)


def examples(language):
    found = re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    assert found, f"docs/reference/kits.md has no example in {language}"
    return [*found, RECIPES] if language == "python" else found


@dataclass
class Project:
    folder: Path
    environment: dict

    def run(self, *command, code=0, **variables):
        return run(*command, code=code, cwd=self.folder, env={**self.environment, **variables})

    def install(self, word):
        [commands] = [block for block in examples("sh") if word in block]
        self.run("bash", "-euc", commands)

    def test(self, label, result_line, *command):
        """Reports each test that the pattern `result_line` finds in the runner's output. No sample has a reason to skip one."""
        # A kit that heeded these would fail. The proxy's port is ours, and nothing listens on it.
        with socket.socket() as proxy:
            proxy.bind(("127.0.0.1", 0))
            address = f"http://127.0.0.1:{proxy.getsockname()[1]}"
            proxies = {"http_proxy": address, "HTTP_PROXY": address, "no_proxy": "", "NO_PROXY": "", "NODE_USE_ENV_PROXY": "1"}
            settings = {"KAFKA_NUM_PARTITIONS": "many", "OTTLA_BROKERS": "many", "CLUSTER_ID": "not an id"}
            done = finished(*command, cwd=self.folder, env=self.environment | settings | proxies)
        results = list(re.finditer(result_line, done.stdout, re.MULTILINE))
        for result in results:
            verdicts.report(f"{label}: {result['name']}", Verdict.PASS if result["passed"] else Verdict.FAIL, result[0])
        output_of(done)
        assert results, "no test has run"


class Samples:
    """Makes the projects, each in a folder of its own with the release as `dist`. The first that needs the release packs it."""

    def __init__(self, work, release_options):
        self.binary = Path(os.environ["OTTLA_BINARY"])
        self.work = work
        self.room = Path(run(HERE / "setup.sh").splitlines()[-1])
        self.packing = Shared(release, self.binary, work / "dist", *release_options)

    @property
    def dist(self):
        self.packing.get()
        return self.work / "dist"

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

    def go(self, module=None):
        # The module cache is this run's own, because it would keep the first binary of a version for ever.
        modules, builds = run("go", "env", "GOMODCACHE", "GOCACHE").splitlines()
        caches = {"GOMODCACHE": str(self.work / "modules"), "GOCACHE": builds, "XDG_CACHE_HOME": str(self.work / "cache")}
        project = self.project("go", GOPROXY=f"file://{modules}/cache/download", GOFLAGS="-modcacherw -buildvcs=false", **caches)
        shutil.copytree(module or self.room / "go", project.folder, dirs_exist_ok=True)
        project.install("go get")
        (project.folder / "page_test.go").write_text("\n".join(examples("go")))
        return project


def title(test):
    return test.__name__.replace("_", " ")


def names_in(label, file, language=None):
    """The tests of a sample's file and of the page's examples, so that a pattern can select them before they have run."""
    source = (HERE / file).read_text() + "".join(examples(language) if language else [])
    return [f"{label}: {function or text}" for function, _, text in re.findall(TEST_HEAD, source)]


def is_wanted(step, names=()):
    """A step runs as a whole, if the pattern selects it or one of the tests that it reports."""
    return any(map(verdicts.is_selected, [title(step), *names]))
