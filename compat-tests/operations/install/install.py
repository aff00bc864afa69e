"""Each way to install Ottla, as docs/start/install.md tells it. Every test runs in an empty folder of its own."""

import functools
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

import crates
import local_broker
import monitoring
import verdicts
from processes import REPOSITORY, check_broker_and_tools, run

RELEASE = REPOSITORY / "deploy/release"
NOTICES = "THIRD-PARTY-LICENSES.txt"


def version_of(binary: Path) -> str:
    return run(binary, "--version").split()[1]


@functools.cache
def release(binary: Path) -> Path:
    return Path(run(RELEASE, version_of(binary), "--binary", binary, "--output=release").splitlines()[-1])


def release_file(binary: Path, suffix: str) -> Path:
    [file] = release(binary).glob(f"*{suffix}")
    return file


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
    labels = json.loads(Path(image["Config"]).read_text())["config"]["Labels"]
    assert labels["org.opencontainers.image.version"] == version, labels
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
    for source, target in re.findall(r"sudo install (.+) /(\S+)", Path("docs/start/install.md").read_text()):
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


def the_tarball_has_the_completions(binary: Path) -> None:
    run("tar", "xf", release_file(binary, ".tar.gz"), "--strip-components=1")
    assert "complete " in run("bash", "-ec", ". completions/ottla.bash; complete -p ottla")
    assert Path("completions/_ottla").read_text().startswith("#compdef ottla")
    assert "complete -c ottla" in Path("completions/ottla.fish").read_text()


def each_kit_has_a_readme_with_the_examples_of_the_manual(binary: Path) -> None:
    """The suites `kits` and `kits-jvm` run the manual's examples."""
    version = version_of(binary)
    for suffix in (f"ottla-{version}.tgz", ".go.tar", ".maven.tar"):
        run("tar", "xf", release_file(binary, suffix))
    [module] = Path("ottla-go").rglob("ottla/@v/*.zip")
    [jar] = Path("ottla-maven").rglob(f"ottla-test-{version}.jar")
    packed_texts = {
        "python": run("unzip", "-p", release_file(binary, ".whl"), "*/METADATA"),
        "node": Path("package/README.md").read_text(),
        "go": run("unzip", "-p", module, "*/README.md"),
        "jvm": run("unzip", "-p", jar, "META-INF/README.md"),
    }
    manual = (REPOSITORY / "docs/reference/kits.md").read_text()
    for kit, packed_text in packed_texts.items():
        readme = (REPOSITORY / "kits" / kit / "README.md").read_text()
        assert readme in packed_text, f"the package for {kit} lacks its README"
        examples = re.findall(r"(?s)```.*?```", readme)
        assert examples, f"the README for {kit} has no example"
        for example in examples:
            assert example in manual, f"docs/reference/kits.md lacks {example}"


TESTS = [
    a_release_of_another_version_is_refused,
    checksums_cover_every_file,
    the_contents_name_crates_libraries_and_packages,
    the_image_has_both_lines_of_tags_and_the_licences,
    pip_installs_the_command_from_the_wheel,
    the_wheel_claims_the_glibc_that_the_binary_needs,
    the_tarball_installs_a_unit_that_systemd_accepts,
    the_tarball_has_the_completions,
    each_kit_has_a_readme_with_the_examples_of_the_manual,
    monitoring.alerts_pass_their_rule_tests,
    monitoring.every_query_has_data_and_a_full_disk_raises_its_alert,
    crates.the_crate_is_small_and_packs_without_warnings,
    crates.cargo_builds_the_packed_crates,
    crates.cargo_installs_from_git,
    crates.cargo_installs_the_broker_without_the_tools,
    crates.the_oldest_rust_accepts_all_code,
]

if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="ottla-install-") as work:
        for test in TESTS:
            os.chdir(tempfile.mkdtemp(dir=work))
            verdicts.check(test.__name__.replace("_", " "), test, Path(local_broker.binary()))
    verdicts.finish()
