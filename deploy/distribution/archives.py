"""The tarball and the wheels, each around a binary that is already built."""

import re
import sys
import tarfile
from dataclasses import dataclass
from pathlib import Path

from image.checkout import REPOSITORY
from image.debian import output_of
from ottla_wheel import write_wheel

from .platforms import MUSL_X86_64, Platform, oldest_macos

# The libraries of glibc and GCC, which every manylinux system has.
SYSTEM_LIBRARY = re.compile(r"(lib(c|m|dl|rt|pthread|gcc_s)|ld-linux[\w-]*)\.so\.\d")
# Under the names that each shell looks for.
COMPLETION_FILES = {"bash": "ottla.bash", "zsh": "_ottla", "fish": "ottla.fish"}


@dataclass(frozen=True)
class Release:
    version: str
    # How the names of its files begin.
    stem: str
    binary: Path
    documents: list[Path]
    # What the kits carry.
    kit_binaries: dict[Platform, Path]


def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "root", "root"
    entry.mode = 0o755 if entry.mode & 0o100 else 0o644
    return entry


def write_tarball(release: Release, folder: Path, scratch: Path) -> None:
    extras = ["README.md", "CHANGELOG.md", "SECURITY.md", "docs", "examples"]
    extras += ["deploy/systemd", "deploy/helm", "deploy/kubernetes", "deploy/prometheus", "deploy/grafana"]
    completions = scratch / "completions"
    completions.mkdir()
    for shell, name in COMPLETION_FILES.items():
        (completions / name).write_text(output_of(release.binary, "completions", shell))
    with tarfile.open(folder / f"{release.stem}.tar.gz", "w:gz", compresslevel=6) as tarball:
        for file in (release.binary, completions, *release.documents):
            tarball.add(file, f"{release.stem}/{file.name}", filter=without_owner)
        for name in extras:
            tarball.add(REPOSITORY / name, f"{release.stem}/{name}", filter=without_owner)


def platform_tag(platform: Platform, binary: Path) -> str:
    """Promises no more than the binary keeps: its newest glibc symbol decides (PEP 600)."""
    if platform.system == "macos":
        return f"macosx_{oldest_macos(binary)}_0_{platform.machine.replace('aarch64', 'arm64')}"
    if platform.system == "windows":
        return "win_amd64"
    if platform == MUSL_X86_64:
        return f"musllinux_1_1_{platform.machine}"
    headers = output_of("readelf", "--dynamic", "--version-info", "--wide", binary)
    libraries = re.findall(r"Shared library: \[(.+)\]", headers)
    if others := ", ".join(name for name in libraries if not SYSTEM_LIBRARY.fullmatch(name)):
        print(f"warning: the binary needs {others}: the wheel is not manylinux", file=sys.stderr)
        return f"linux_{platform.machine}"
    # On most architectures pip knows no tag below 2.17.
    minor = max([17, *map(int, re.findall(r"Name: GLIBC_2\.(\d+)", headers))])
    return f"manylinux_2_{minor}_{platform.machine}"


def write_wheels(release: Release, folder: Path, scratch: Path) -> None:
    for platform, binary in release.kit_binaries.items():
        write_wheel(folder, release.version, platform_tag(platform, binary), binary, release.documents)
