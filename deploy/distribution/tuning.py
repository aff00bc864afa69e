"""Builds the binaries of a release that are optimized by a profile of `training.py`.

A broker that sleeps between small requests finds its caches cold, so their cost is the amount of
code that they touch. The profile lets the compiler lay that code out straight and together.
"""

import shutil
import sys
from pathlib import Path

from image.checkout import REPOSITORY, TARGET
from image.debian import output_of

from .cross import cross_binary, cross_command, install_tools, run
from .platforms import LINUX_X86_64, MUSL_X86_64, Platform

CLIENT = "confluent-kafka==2.16.2"
FOLDER = TARGET / "tuning"


def kit_binary(platform: Platform) -> Path:
    """The training runs the binary, so only those for Linux on x86-64 are tuned, and only there."""
    can_train = platform in (LINUX_X86_64, MUSL_X86_64) and rustc_fact("host-tuple") == LINUX_X86_64.rust_target
    return tuned_binary(platform) if can_train else cross_binary(platform)


def tuned_binary(kit_platform: Platform | None = None) -> Path:
    """By default it is for the image and the tarball. The first call installs the training's clients, and LLVM's tools."""
    if not shutil.which("go"):
        sys.exit("error: the training of the tuned binary needs Go")
    fleet = output_of(REPOSITORY / "benches/fleet/build").strip()
    tools = install_tools(FOLDER, (CLIENT,))
    profdata = Path(rustc_fact("target-libdir")).parent / "bin/llvm-profdata"
    if not profdata.exists():
        run("rustup", "--quiet", "component", "add", "llvm-tools")
    # The counters are in place before the link, which would take most of the time to optimize. Zig cannot link their runtime.
    counting = build(kit_platform, ["-Cprofile-generate"], ["-Copt-level=0", "-Clinker=cc"])
    counts, profile = train(tools / "python", counting, fleet), FOLDER / "ottla.profdata"
    run(profdata, "merge", f"--output={profile}", counts)
    # The link's options also apply to the three lines of main.rs, which therefore differ from their profile.
    link_flags = ["-Copt-level=3", "-Cllvm-args=-no-pgo-warn-mismatch"]
    # These need LLD, with which Rust links only here. Zig does not pass them on.
    if not kit_platform and rustc_fact("host-tuple") == LINUX_X86_64.rust_target:
        order = list_functions(profdata, counts / "start.profraw")
        link_flags.append("-Clink-arg=-Wl,-z,keep-text-section-prefix,--no-warn-symbol-ordering")
        # -Wl would split the path at a comma.
        link_flags += ["-Clink-arg=-Xlinker", f"-Clink-arg=--symbol-ordering-file={order}"]
    # LLVM's threshold of 3000 inlines more, and the image has little room.
    return build(kit_platform, [f"-Cprofile-use={profile}", "-Cllvm-args=-hot-callsite-threshold=500"], link_flags)


def train(python: Path, counting: Path, fleet: str) -> Path:
    """Returns the folder of the counts."""
    scratch = FOLDER / "training"
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir()
    # Both builds have one path, where this binary would pass for the tuned one after a failure.
    binary, counts = counting.replace(scratch / "ottla"), scratch / "counts"
    run(python, Path(__file__).with_name("training.py"), binary, counts, fleet)
    # A broker that cannot write its counts still exits with 0, and llvm-profdata skips an empty file.
    if any(file.stat().st_size == 0 for file in counts.iterdir()):
        sys.exit(f"error: {counts} has empty files; was the disk full?")
    return counts


def list_functions(profdata: Path, counts: Path) -> Path:
    """Returns a file of the functions that ran. If those of a start lie together, an idle broker pages in little else."""
    names = output_of(profdata, "show", "--covered", counts).splitlines()
    order = FOLDER / "order.txt"
    # The name of a private function begins with that of its crate.
    order.write_text("".join(name.rpartition(";")[2] + "\n" for name in names))
    return order


def build(kit_platform: Platform | None, crate_flags: list[str], link_flags: list[str]) -> Path:
    if kit_platform:
        target = kit_platform.rust_target
        folder = FOLDER / "kits"
        cargo = cross_command(kit_platform, "rustc")
    else:
        target = rustc_fact("host-tuple")
        folder = FOLDER
        # With a target, cargo keeps the flags away from build scripts.
        cargo = ["cargo", "rustc", f"--target={target}"]
    # The variable wins over the caller's RUSTFLAGS.
    flags = "CARGO_ENCODED_RUSTFLAGS=" + "\x1f".join(crate_flags)
    options = ["--locked", "--profile=tuned", "--package=ottla", "--bin=ottla", f"--target-dir={folder}"]
    run("env", flags, *cargo, *options, "--", *link_flags)
    return folder / target / "tuned/ottla"


def rustc_fact(name: str) -> str:
    return output_of("rustc", f"--print={name}", cwd=REPOSITORY).strip()
