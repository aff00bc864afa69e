"""The steps of --all. Their release is for all platforms, whose foreign binaries cannot be run here and are only headers."""

import json
import os
import platform
import shutil
import struct
import tempfile
import zipfile
from pathlib import Path

import verdicts
from projects import GO_RESULT, HERE, PYTEST, PYTEST_RESULT, TAP_RESULT, TSC, Samples, is_wanted, names_in, release, run, title

RUNNERS = Path("{OTTLA_CACHE}/kits-runners-{JEST}-{VITEST}-{KAFKAJS}".format(**os.environ))
CONTAINERS = HERE / "integrations/containers"
GO_AGES = ("old", "new")
# The other processor: its number in ELF, and its names for Python, Node and Go.
OTHER = {"x86_64": (183, "aarch64", "arm64", "arm64"), "aarch64": (62, "x86_64", "x64", "amd64")}
ELF_MACHINE, MACHINE, NODE_ARCH, GO_ARCH = OTHER[platform.machine()]


def elf_with_loader(machine):
    header = struct.pack("<16sHHI3QI6H", b"\x7fELF\x02\x01\x01", 2, machine, 1, 0, 64, 0, 0, 64, 56, 1, 64, 0, 0)
    return header + struct.pack("<2I6Q", 3, 4, 120, 0, 0, 4, 4, 1) + b"/ld\0"


ELF = elf_with_loader(ELF_MACHINE)
STATIC_ELF = struct.pack("<16sHHI24xI6H", b"\x7fELF\x02\x01\x01", 2, 62, 1, 0, 64, 56, 0, 64, 0, 0)
# Each has one load command, which asks for macOS 13, or in the older form for 10.12.
MACH_O = struct.pack("<8I6I", 0xFEEDFACF, 0x0100000C, 0, 2, 1, 24, 0, 0, 0x32, 24, 1, 13 << 16, 13 << 16, 0)
INTEL_MACH_O = struct.pack("<8I4I", 0xFEEDFACF, 0x01000007, 3, 2, 1, 16, 0, 0, 0x24, 16, 0x0A0C00, 0)


def release_options(work):
    options = ["--only=python", "--only=node", "--only=go"]
    for name, content in (("elf", ELF), ("static-elf", STATIC_ELF), ("mach-o", MACH_O), ("intel-mach-o", INTEL_MACH_O)):
        (work / name).write_bytes(content)
        options.append(f"--kit-binary={work / name}")
    return options


def the_kits_are_packed_for_all_platforms(samples):
    assert "C library musl" in next(samples.dist.glob("*.contents.txt")).read_text()


def a_binary_of_no_or_of_the_same_platform_is_refused(samples):
    output = samples.work / "refused"
    assert "is no program for" in release(samples.binary, output, f"--kit-binary={__file__}", code=1)
    assert "is the second" in release(samples.binary, output, *[f"--kit-binary={samples.work / 'elf'}"] * 2, code=1)
    assert not os.listdir(output)


def pip_takes_each_platforms_wheel(samples):
    pip = [samples.room / "python/bin/pip", "download", "--no-index", f"--find-links={samples.dist}", "--only-binary=:all:", "ottla"]
    linux = [(f"manylinux_2_17_{MACHINE}", ELF), ("musllinux_1_1_x86_64", STATIC_ELF)]
    for tag, content in [*linux, ("macosx_14_0_arm64", MACH_O), ("macosx_11_0_x86_64", INTEL_MACH_O)]:
        run(*pip, f"--platform={tag}", f"--dest={samples.work / tag}")
        with zipfile.ZipFile(next((samples.work / tag).iterdir())) as wheel:
            [script] = [entry for entry in wheel.infolist() if entry.filename.endswith("/scripts/ottla")]
            assert wheel.read(script) == content and script.external_attr >> 16 & 0o111, tag
    run(*pip, "--platform=macosx_12_0_arm64", f"--dest={samples.work}", code=1)


def npm_takes_each_platforms_package(samples):
    project = samples.node(RUNNERS)
    assert len(list(project.folder.glob("node_modules/ottla-*"))) == 1
    for system, cpu, content in (("linux", NODE_ARCH, ELF), ("darwin", "x64", INTEL_MACH_O), ("darwin", "arm64", MACH_O)):
        project.run("npm", "ci", f"--os={system}", f"--cpu={cpu}")
        assert [file.read_bytes() for file in project.folder.glob("node_modules/ottla-*/ottla")] == [content], system
    assert "is not installed" in project.run("node", "holder.cjs", code=1)
    for manifest in project.folder.glob("node_modules/ottla*/package.json"):
        assert not {"scripts", "dependencies"} & json.loads(manifest.read_text()).keys(), manifest


def node_takes_the_static_binary_on_alpine(samples):
    project = samples.node(RUNNERS)
    project.run("npm", "ci", "--cpu=x64", "--libc=musl")
    alpine = "Object.defineProperty(process, 'arch', { value: 'x64' }); fs.existsSync = (path) => path.includes('ld-musl')"
    path = project.run("node", "-p", f"{alpine}; require('ottla').binary()")
    assert Path(path.strip()).read_bytes() == STATIC_ELF


def go_takes_each_platforms_module(samples):
    project = samples.go()
    embedded = ["go", "list", "-deps", "-f", "{{if .Module}}{{range .EmbedFiles}}{{$.Dir}}/{{.}}{{end}}{{end}}", "example.com/ottla"]
    platforms = [("linux", "amd64", STATIC_ELF), ("darwin", "arm64", MACH_O), ("darwin", "amd64", INTEL_MACH_O)]
    if GO_ARCH == "arm64":
        platforms.append(("linux", "arm64", ELF))
    for system, arch, content in platforms:
        assert Path(project.run(*embedded, GOOS=system, GOARCH=arch).strip()).read_bytes() == content, system


def the_python_sample_passes_under_xdist(samples):
    samples.python().test("xdist", PYTEST_RESULT, *PYTEST, "-n3")


def a_failed_test_shows_the_log_of_its_broker(samples):
    project = samples.python()
    (project.folder / "test_failure.py").write_text("def test_failure(ottla_broker):\n    assert False\n")
    assert "Log of ottla_broker" in project.run("venv/bin/python", "-m", "pytest", "test_failure.py", code=1)


def the_check_for_a_mac_passes_here(samples):
    assert " passed" in run(HERE.parent / "check-wheel", samples.dist)


def jest_and_vitest_pass(samples):
    project, programs = samples.node(RUNNERS), RUNNERS / "node_modules/.bin"
    for name in ("jest.test.cjs", "vitest.test.mjs"):
        shutil.copy(HERE / "integrations" / name, project.folder)
    result_line = r"(?:(?P<passed>✓)|✕|○ skipped) (?P<name>.+?)(?: \(\d+ ms\))?$"
    project.test("jest", result_line, programs / "jest", "--verbose", "--no-colors", "--testTimeout=60000", "/jest.test")
    for pool in ("forks", "threads"):
        command = [programs / "vitest", "run", f"--pool={pool}", "--reporter=tap-flat", "vitest.test"]
        project.test(f"vitest {pool}", TAP_RESULT, *command)


def with_container_tests(project):
    shutil.copytree(CONTAINERS, project.folder, dirs_exist_ok=True)
    return project


def testcontainers_room():
    return Path(run(CONTAINERS / "setup.sh").splitlines()[-1])


def the_python_container_passes(samples):
    with_container_tests(samples.python()).test("python container", PYTEST_RESULT, *PYTEST, "-Werror", "test_container.py")


def the_node_container_passes(samples):
    project = with_container_tests(samples.node(testcontainers_room() / "node"))
    project.run(*TSC, "container.test.mts")
    project.test("node container", TAP_RESULT, "node", "--test", "--test-reporter=tap", "container.test.mjs")


def the_go_container_passes(samples):
    for age in GO_AGES:
        project = with_container_tests(samples.go(testcontainers_room() / f"go-{age}"))
        # The module carries the static binary, which is only a header here.
        project.environment["OTTLA_BIN"] = samples.binary
        # Without the paths of this run's module cache, the next run can reuse the builds.
        project.test(f"go container, {age}", GO_RESULT, "go", "test", "-v", "-vet=off", "-trimpath", "container_test.go")


def the_go_installer_names_a_testcontainers_that_is_too_old(samples):
    module, folder = "github.com/testcontainers/testcontainers-go", samples.work / "installed"
    (folder / "stub").mkdir(parents=True)
    (folder / "stub/go.mod").write_text(f"module {module}\n")
    environment = {**os.environ, "OTTLA_BIN": samples.binary, "GOPROXY": "off"}
    for requirement, is_too_old in (("", False), (f"require {module} v0.34.0", True), (f"require {module} v0.35.0", False)):
        (folder / "go.mod").write_text(f"module shop\ngo 1.21\n{requirement}\nreplace {module} => ./stub\n")
        printed = run(Path(os.environ["REPOSITORY"], "kits/go/install"), cwd=folder, env=environment)
        assert (f"go get {module}@v0.35.0" in printed) == is_too_old, requirement


STEPS = [
    the_kits_are_packed_for_all_platforms,
    a_binary_of_no_or_of_the_same_platform_is_refused,
    pip_takes_each_platforms_wheel,
    npm_takes_each_platforms_package,
    node_takes_the_static_binary_on_alpine,
    go_takes_each_platforms_module,
    the_python_sample_passes_under_xdist,
    a_failed_test_shows_the_log_of_its_broker,
    the_check_for_a_mac_passes_here,
    jest_and_vitest_pass,
    the_python_container_passes,
    the_node_container_passes,
    the_go_container_passes,
    the_go_installer_names_a_testcontainers_that_is_too_old,
]
VITEST_NAMES = [f"vitest {pool}: fork {number} sees only its own records" for pool in ("forks", "threads") for number in (1, 2, 3)]
NAMES = {
    the_python_sample_passes_under_xdist: names_in("xdist", "python/test_kit.py", "python"),
    jest_and_vitest_pass: names_in("jest", "integrations/jest.test.cjs") + VITEST_NAMES,
    the_python_container_passes: names_in("python container", CONTAINERS / "test_container.py"),
    the_node_container_passes: names_in("node container", CONTAINERS / "container.test.mts"),
    the_go_container_passes: [name for age in GO_AGES for name in names_in(f"go container, {age}", CONTAINERS / "container_test.go")],
}

with tempfile.TemporaryDirectory(prefix="ottla-kits-") as work:
    samples = Samples(Path(work), release_options(Path(work)))
    for step in STEPS:
        if is_wanted(step, NAMES.get(step, ())):
            verdicts.run(title(step), step, samples)
verdicts.finish()
