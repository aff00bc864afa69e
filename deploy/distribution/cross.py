"""Builds the binary of any platform on this machine, with Zig as the C compiler and the linker."""

import os
import subprocess
import sys
from enum import Enum
from pathlib import Path

from image.checkout import REPOSITORY, TARGET

from .mach_o import flaws_of
from .platforms import Platform

TOOLS = ("ziglang==0.17.1", "cargo-zigbuild==0.24.1")
# Rust's standard library and pip's tags go no lower.
OLDEST_GLIBC = "2.17"
# What Rust itself needs, by processor. Zig would ask for a recent one.
OLDEST_MACOS = {"aarch64": "11.0", "x86_64": "10.12"}
FRAMEWORKS = Path(__file__).resolve().parent / "macos"
FOLDER = TARGET / "cross"


class Profile(Enum):
    """Cargo's profiles, each with the folder of its output."""

    RELEASE = "release"
    DEV = "debug"


def cross_binary(platform: Platform, profile: Profile = Profile.RELEASE) -> Path:
    options = [f"--profile={profile.name.lower()}", "--locked", "--package=ottla", f"--target-dir={FOLDER}"]
    run(*cross_command(platform, "zigbuild"), *options)
    binary = FOLDER / platform.rust_target / profile.value / platform.program
    if platform.system == "macos" and (flaws := flaws_of(binary, OLDEST_MACOS[platform.machine])):
        sys.exit(f"error: {binary} would not start on every Mac: {'; '.join(flaws)}")
    return binary


def cross_clippy(platform: Platform) -> None:
    """The benchmarks and the suites' harness are only for Linux, and are no default members."""
    run(*cross_command(platform, "clippy"), "--locked", "--all-targets", f"--target-dir={FOLDER}", "--", "-D", "warnings")


def cross_command(platform: Platform, action: str) -> list[str]:
    """The first call installs the tools, and Rust's library for the platform."""
    tools = install_tools(FOLDER, TOOLS)
    run("rustup", "--quiet", "target", "add", platform.rust_target)
    variables = [f"PATH={tools}{os.pathsep}{os.environ['PATH']}"]
    if platform.system == "macos":
        variables.append(f"MACOSX_DEPLOYMENT_TARGET={OLDEST_MACOS[platform.machine]}")
    if platform.system == "windows":
        # AWS-LC brings its assembly for Windows as objects too, which spares installing NASM.
        variables.append("AWS_LC_SYS_PREBUILT_NASM=1")
    command = ["env", *variables, "cargo-zigbuild", action]
    if platform.system == "macos":
        command.append(f"--config=target.{platform.rust_target}.rustflags=['-Lframework={FRAMEWORKS}']")
    glibc = f".{OLDEST_GLIBC}" if platform.system == "linux" else ""
    return [*command, f"--target={platform.rust_target}{glibc}"]


def install_tools(folder: Path, packages: tuple[str, ...]) -> Path:
    """Returns the programs' directory of a Python environment in `folder`."""
    tools = folder / "tools/bin"
    if not (tools / "pip").exists():
        run(sys.executable, "-m", "venv", tools.parent)
    run(tools / "pip", "install", "--quiet", "--disable-pip-version-check", *packages)
    return tools


def run(*command: str | Path) -> None:
    """The callers' stdout carries their result."""
    subprocess.run(command, cwd=REPOSITORY, check=True, stdout=sys.stderr)
