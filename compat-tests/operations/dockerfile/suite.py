"""The Dockerfile gives the image of deploy/image/build."""

import json
import os
import tarfile
import tempfile
from pathlib import Path

from checkout import REPOSITORY, run
from local_broker import binary
from verdicts import Shared, check, expect, finish

CONTAINERS = REPOSITORY / "compat-tests/operations/containers"
WORK = Path(os.environ["WORK"])
IMAGE = "docker.io/library/ottla:latest"
BASE = "localhost/base"
COMMIT = "0123abcd"


def build_with_dockerfile():
    """The build fetches crates and packages, so it cannot run in the engine of `containers`, which has no network."""
    archive = WORK / "dockerfile.tar"
    with tempfile.TemporaryDirectory() as storage:
        # No process or mount outlives these namespaces.
        podman = ["setpriv", "--pdeathsig=KILL", "unshare", "--mount", "--pid", "--mount-proc", "--kill-child", "podman"]
        podman += [f"--root={storage}/root", f"--runroot={storage}/run", f"--tmpdir={storage}/tmp", "--storage-driver=overlay"]
        podman += ["--cgroup-manager=cgroupfs", "--events-backend=none"]
        run(*podman, "import", os.environ["BASE_ARCHIVE"], BASE)
        options = ["--format=docker", "--isolation=chroot", "--pull-never", "--layers=false", "--identity-label=false"]
        run(*podman, "build", *options, f"--build-arg=BASE={BASE}", f"--build-arg=OTTLA_COMMIT={COMMIT}", f"--tag={IMAGE}", ".")
        run(*podman, "save", f"--output={archive}", IMAGE)
    return str(archive)


def build_with_script():
    return run("deploy/image/build", f"--binary={binary()}", f"--output={WORK}/script.tar").splitlines()[-1]


def settings_of(path):
    with tarfile.open(path) as archive:
        [image] = json.load(archive.extractfile("manifest.json"))
        settings = json.load(archive.extractfile(image["Config"]))["config"]
    settings["Env"].sort()
    # Podman notes that of the build's container.
    settings.pop("Hostname", None)
    return {name: value for name, value in settings.items() if value}


def files_of(path):
    files = {}
    with tarfile.open(path) as archive:
        [image] = json.load(archive.extractfile("manifest.json"))
        for name in image["Layers"]:
            with tarfile.open(fileobj=archive.extractfile(name)) as layer:
                files |= {file.name: f"{file.type} {file.mode & 0o7777:o} {file.uid}:{file.gid} {file.linkname}" for file in layer}
    return files


def expect_same(actual, expected):
    names = sorted(name for name in actual | expected if actual.get(name) != expected.get(name))
    assert not names, [f"{name}: {actual.get(name)} instead of {expected.get(name)}" for name in names[:10]]


def check_settings(built, reference):
    expected = settings_of(reference)
    # docs/reference/image.md names these two differences.
    del expected["Labels"]["org.opencontainers.image.version"]
    del expected["Healthcheck"]["StartInterval"]
    expect_same(settings_of(built), expected)


def check_files(built, reference):
    expect_same(files_of(built), files_of(reference))


def check_commit(built):
    script = f'podman load --quiet --input "$0" >&2 && podman run --rm --network=none {IMAGE} ottla --version'
    expect(run(CONTAINERS / "engine", "sh", "-c", script, built).split()[-1], f"({COMMIT})")


def check_contract(built):
    # The limit on the archive's size is for a compressed one.
    run(CONTAINERS / "run.sh", built, "^image: (?!the archive has)")


built = Shared(build_with_dockerfile)
reference = Shared(build_with_script)
check("the image has the settings of deploy/image/build", check_settings, built, reference)
check("the image has the files, owners and modes of deploy/image/build", check_files, built, reference)
check("the binary names the commit that the build was given", check_commit, built)
check("the image passes the tests of its contract", check_contract, built)
finish()
