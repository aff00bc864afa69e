"""Each way to install Ottla, as docs/install.md tells it. Every test runs in an empty folder of its own."""

import functools
import json
import os
import re
import shlex
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from pathlib import Path

import monitoring
from processes import CACHE, REPOSITORY, broker, run

RELEASE = REPOSITORY / "deploy/release"
NOTICES = "THIRD-PARTY-LICENSES.txt"
MANIFEST = f"--manifest-path={REPOSITORY}/Cargo.toml"
# Kept between runs, so that only the first one compiles the dependencies.
BUILDS = f"--target-dir={CACHE}/install-target"


def version_of(binary: Path) -> str:
    return run(binary, "--version").split()[1]


@functools.cache
def release(binary: Path) -> Path:
    return Path(run(RELEASE, version_of(binary), "--binary", binary, "--output=release").splitlines()[-1])


def release_file(binary: Path, suffix: str) -> Path:
    [file] = release(binary).glob(f"*{suffix}")
    return file


def package(*options: str) -> str:
    """Packs every crate of the workspace that is published."""
    members = json.loads(run("cargo", "metadata", MANIFEST, "--no-deps", "--format-version=1", "--quiet"))["packages"]
    unpublished = [f"--exclude={crate['name']}" for crate in members if crate["publish"] == []]
    return run("cargo", "package", MANIFEST, "--workspace", *unpublished, "--locked", "--allow-dirty", *options)


def check_broker_and_tools(program: str, *options: str) -> None:
    with broker(program, *options, "--topic=orders") as ready:
        topics = run(program, "tools", "topics", "--bootstrap-server", ready["bootstrap"], "--list")
        assert topics == "orders\n", topics


def a_release_of_another_version_is_refused(binary: Path) -> None:
    assert "Cargo.toml says" in run(RELEASE, "99.0.0", "--binary", binary, "--output=release", code=2)
    assert "is not ottla" in run(RELEASE, version_of(binary), "--binary", sys.executable, "--output=release", code=1)
    assert not os.listdir()


def checksums_cover_every_file(binary: Path) -> None:
    report = run("env", "-C", release(binary), "sha256sum", "--check", "--strict", release_file(binary, ".sha256"))
    assert report.count(": OK") == len(os.listdir(release(binary))) - 1 == 8, report


def the_contents_name_crates_libraries_and_packages(binary: Path) -> None:
    contents = release_file(binary, ".contents.txt").read_text()
    for line in (r"crate tokio \S+: MIT", "C library AWS-LC", "C library Zstandard", "package bash "):
        assert re.search(f"^{line}", contents, re.MULTILINE), f"no {line}"
    assert "proptest" not in contents, "a crate of the tests is listed"
    assert "C library OpenSSL" not in contents, "there is a second library of cryptography"


def the_image_has_both_lines_of_tags_and_the_licences(binary: Path) -> None:
    run("tar", "xf", release_file(binary, ".image.tar"))
    [image] = json.loads(Path("manifest.json").read_text())
    tags, version = [name.split(":")[-1] for name in image["RepoTags"]], version_of(binary)
    assert tags == ([version] if "-" in version else [version, "latest", "8.4.0"]), tags
    assert f"usr/share/doc/ottla/{NOTICES}" in run("tar", "tf", image["Layers"][-1])


def pip_installs_the_command_from_the_wheel(binary: Path) -> None:
    wheel = release_file(binary, ".whl")
    run(sys.executable, "-m", "venv", "venv")
    run("venv/bin/pip", "install", "--no-index", wheel)
    check_broker_and_tools("venv/bin/ottla")
    with zipfile.ZipFile(wheel) as archive:
        assert any(name.endswith(NOTICES) for name in archive.namelist())


def the_wheel_claims_the_glibc_that_the_binary_needs(binary: Path) -> None:
    symbols, name = run("objdump", "--dynamic-syms", binary), release_file(binary, ".whl").name
    minor = max(map(int, re.findall(r"GLIBC_2\.(\d+)", symbols)))
    assert f"-manylinux_2_{minor}_" in name, name


def the_tarball_installs_a_unit_that_systemd_accepts(binary: Path) -> None:
    def below_root(text: str) -> str:
        return re.sub(r"(?<=[ =])/(usr/local|etc)/", rf"{Path.cwd()}/root/\1/", text)

    run("tar", "xf", release_file(binary, ".tar.gz"), "--strip-components=1")
    assert "Yann Collet" in Path(NOTICES).read_text(), "LZ4's copyright is missing"
    for source, target in re.findall(r"sudo install (.+) /(\S+)", Path("docs/install.md").read_text()):
        run("install", *shlex.split(source), f"root/{target}")
    assert "Creating user 'ottla'" in run("systemd-sysusers", f"--root={Path.cwd()}/root", "--dry-run")
    unit = Path("root/etc/systemd/system/ottla.service")
    unit.write_text(below_root(unit.read_text()))
    complaints = run("systemd-analyze", "verify", unit)
    assert unit.name not in complaints, complaints
    [guard] = re.findall(r"ExecStartPre=\+(.*)", unit.read_text())
    for name, is_skipped in [("KAFKA_A___B", False), ("KAFKA_A-B", True), ("export KAFKA_A", True)]:
        Path("root/etc/ottla/environment").write_text(f"# a-b=c\n{name}=hush-1.2\n")
        result = subprocess.run(shlex.split(guard), capture_output=True, text=True)
        assert (result.returncode != 0) == (name in result.stdout) == is_skipped, result
        assert "hush" not in result.stdout, "a value is in the log"
    [command] = re.findall(r"ExecStart=(.*)", unit.read_text())
    check_broker_and_tools(*shlex.split(command))


def the_crate_is_small_and_packs_without_warnings(_: Path) -> None:
    report = package("--no-verify", "--target-dir=target")
    assert "warning" not in report, report
    [crate] = Path("target/package").glob("ottla-[0-9]*.crate")
    with tarfile.open(crate) as archive:
        names = {name.split("/")[1] for name in archive.getnames()}
    assert {"LICENSE", "README.md", "Cargo.lock"} <= names and not {"deploy", ".ci"} & names, names
    assert max(packed.stat().st_size for packed in crate.parent.glob("*.crate")) < 400_000, report


def cargo_builds_the_packed_crate(_: Path) -> None:
    package(BUILDS)


def cargo_installs_from_git(_: Path) -> None:
    run("cargo", "install", "--locked", "--git", REPOSITORY.as_uri(), "ottla", "--root=.", BUILDS)
    check_broker_and_tools("bin/ottla")


def cargo_installs_the_broker_without_the_tools(_: Path) -> None:
    options = ["--no-default-features", "--debug", "--root=.", BUILDS]
    run("cargo", "install", "--locked", "--git", REPOSITORY.as_uri(), "ottla", *options)
    with broker("bin/ottla") as ready:
        run("bin/ottla", "healthcheck", "--bootstrap", ready["bootstrap"])


TESTS = [
    a_release_of_another_version_is_refused,
    checksums_cover_every_file,
    the_contents_name_crates_libraries_and_packages,
    the_image_has_both_lines_of_tags_and_the_licences,
    pip_installs_the_command_from_the_wheel,
    the_wheel_claims_the_glibc_that_the_binary_needs,
    the_tarball_installs_a_unit_that_systemd_accepts,
    monitoring.alerts_pass_their_rule_tests,
    monitoring.every_query_has_data_and_a_full_disk_raises_its_alert,
    the_crate_is_small_and_packs_without_warnings,
    cargo_builds_the_packed_crate,
    cargo_installs_from_git,
    cargo_installs_the_broker_without_the_tools,
]


def main(binary: Path, pattern: str) -> int:
    failures = 0
    with tempfile.TemporaryDirectory(prefix="ottla-install-") as work:
        for test in TESTS:
            name = test.__name__.replace("_", " ")
            if not re.search(pattern, name):
                continue
            os.chdir(tempfile.mkdtemp(dir=work))
            try:
                test(binary)
                print(f"PASS {name}", flush=True)
            except (AssertionError, OSError, ValueError) as error:
                failures += 1
                print(f"FAIL {name} -- {error!r}", flush=True)
    return min(failures, 1)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).resolve(), sys.argv[2]))
