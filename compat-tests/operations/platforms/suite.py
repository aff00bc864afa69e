"""The binaries that the kits carry, and the code that macOS gets. A build is optimized only if many suites run on it."""

import os
import re
import shlex
import tempfile
from pathlib import Path

from checkout import REPOSITORY, run
from local_broker import binary
from verdicts import Shared, check, finish

WORK = Path(os.environ["WORK"])
# What depends on the processor: codecs, checksums, compression, cryptography and file formats; and three nodes with three clients.
# These suites assert nothing that emulation would change, such as the broker's memory or its system calls.
ARM64_SUITES = ["differential", "kcat", "franz-go", "formats", "compaction", "security", "test-restore"]
# These add what differs in docs/reference/platforms.md: sockets, files after a crash, the fetches of replicas,
# and the ports of stopped nodes.
PORTABLE_SUITES = [*ARM64_SUITES, "probes", "restart", "torture", "cluster", "kits"]
# What depends on the C library: sockets, files, threads, signals and the codecs in C.
MUSL_SUITES = ["kcat", "franz-go", "formats"]


def cross_build(*arguments):
    return run("env", "CARGO_INCREMENTAL=0", "deploy/cross-build", *arguments)


def release_kits(kit_binary, wheel_tag):
    """Returns the folder of the release."""
    folder = Path(tempfile.mkdtemp(dir=WORK))
    version = run(binary(), "--version").split()[1]
    kits = [f"--only={kit}" for kit in ("python", "node", "go", "jvm")]
    run("deploy/release", version, f"--binary={binary()}", f"--kit-binary={kit_binary}", f"--output={folder}", *kits)
    assert any(folder.glob(f"*-{wheel_tag}.whl")), f"no wheel for {wheel_tag} among {os.listdir(folder)}"
    return folder


def run_suites(program, suites):
    # The harness that runs this script hands out the ports below these.
    variables = ["--unset=WORK", "--unset=PYTHONPATH", f"OTTLA_BINARY={program}", "OTTLA_COMPAT_PORTS=30000-32000"]
    report = run("env", *variables, "compat-tests/run", "--only", ",".join(suites), code=3)
    assert re.match(r"[1-9]\d* passed, 0 failed", report.splitlines()[-1]), report[-600:]


def check_x86_64_kits():
    folder = release_kits(cross_build("linux-x86_64", "--debug"), "manylinux_2_17_x86_64")
    run("compat-tests/kits/check-wheel", folder)


def check_macos_kits():
    release_kits(cross_build("macos-aarch64", "--debug"), "macosx_11_0_arm64")


def check_intel_macos_kits():
    release_kits(cross_build("macos-x86_64", "--debug"), "macosx_11_0_x86_64")


def check_under_qemu(program):
    wrapper = WORK / "ottla"
    wrapper.write_text(f'#!/bin/bash\nexec qemu-aarch64-static -L /usr/aarch64-linux-gnu {shlex.quote(program)} "$@"\n')
    wrapper.chmod(0o755)
    run_suites(wrapper, ARM64_SUITES)


def check_portable_code():
    target = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target")
    # From Cargo 1.91 on, this takes the dependencies of the release build, and leaves its binary in place.
    folders = [f"CARGO_BUILD_BUILD_DIR={target}", f"CARGO_TARGET_DIR={target}/portable"]
    run("env", *folders, "cargo", "build", "--release", "--locked", "--features=portable")
    run_suites(target / "portable/release/ottla", PORTABLE_SUITES)


arm64_binary = Shared(cross_build, "linux-aarch64")
musl_binary = Shared(cross_build, "linux-musl-x86_64", "--debug")
check("kits: the wheel for x86-64 needs glibc 2.17 and passes its tests", check_x86_64_kits)
check("kits: the binary for macOS links and is packed", check_macos_kits)
check("intel-mac: the binary links and is packed", check_intel_macos_kits)
check("arm64: the binary needs glibc 2.17 and is packed", release_kits, arm64_binary, "manylinux_2_17_aarch64")
check("arm64: the suites pass under qemu", check_under_qemu, arm64_binary)
check("musl: the binary is static and is packed", release_kits, musl_binary, "musllinux_1_?_x86_64")
check("musl: the suites pass", run_suites, musl_binary, MUSL_SUITES)
check("portable: the suites pass on the code for macOS", check_portable_code)
check("clippy: source and tests pass for Windows", cross_build, "windows-x86_64", "--clippy")
check("clippy: source and tests pass for macOS", cross_build, "macos-aarch64", "--clippy")
finish()
