"""Builds the binary of the image and the tarball, optimized by a profile of `training.py`.

A broker that sleeps between small requests finds its caches cold, so their cost is the amount of
code that they touch. The profile lets the compiler lay that code out straight and together.
"""

import shutil
import subprocess
from pathlib import Path

from image.checkout import REPOSITORY, TARGET

from .cross import install_tools, run

CLIENT = "confluent-kafka==2.16.1"
FOLDER = TARGET / "tuning"


def tuned_binary() -> Path:
    """The first call installs the client of the training, and LLVM's tools."""
    tools = install_tools(FOLDER, (CLIENT,))
    profdata = Path(rustc_fact("target-libdir")).parent / "bin/llvm-profdata"
    if not profdata.exists():
        run("rustup", "--quiet", "component", "add", "llvm-tools")
    # The counters are in place before the link, which would take most of the time to optimize.
    counting = build(["-Cprofile-generate"], ["-Copt-level=0"])
    counts, profile = FOLDER / "counts", FOLDER / "ottla.profdata"
    shutil.rmtree(counts, ignore_errors=True)
    run(tools / "python", Path(__file__).with_name("training.py"), counting, counts)
    run(profdata, "merge", f"--output={profile}", counts)
    # Code that never ran gets a section of its own, which an idle broker does not page in.
    layout = "-Clink-arg=-Wl,-z,keep-text-section-prefix"
    # The link's options also apply to the three lines of main.rs, which therefore differ from their profile.
    return build([f"-Cprofile-use={profile}"], ["-Copt-level=3", layout, "-Cllvm-args=-no-pgo-warn-mismatch"])


def build(crate_flags: list[str], link_flags: list[str]) -> Path:
    # With a target, cargo keeps the flags away from build scripts. The variable wins over the caller's RUSTFLAGS.
    target, flags = rustc_fact("host-tuple"), "CARGO_ENCODED_RUSTFLAGS=" + "\x1f".join(crate_flags)
    options = ["--locked", "--profile=tuned", "--package=ottla", "--bin=ottla", f"--target={target}", f"--target-dir={FOLDER}"]
    run("env", flags, "cargo", "rustc", *options, "--", *link_flags)
    return FOLDER / target / "tuned/ottla"


def rustc_fact(name: str) -> str:
    return subprocess.check_output(["rustc", f"--print={name}"], cwd=REPOSITORY, text=True).strip()
