"""The tarball and the wheel, both around a binary that is already built."""

import platform
import re
import shutil
import sys
import tarfile
from dataclasses import dataclass
from pathlib import Path

from image.checkout import REPOSITORY
from image.debian import output_of

from .project import manifest

WHEEL_TOOL = "wheel==0.48.0"
# The libraries of glibc and GCC, which every manylinux system has.
SYSTEM_LIBRARY = re.compile(r"(lib(c|m|dl|rt|pthread|gcc_s)|ld-linux[\w-]*)\.so\.\d")


@dataclass(frozen=True)
class Release:
    version: str
    # How the names of its files begin.
    stem: str
    binary: Path
    documents: list[Path]


def write_tarball(release: Release, folder: Path) -> None:
    def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "root", "root"
        entry.mode = 0o755 if entry.mode & 0o100 else 0o644
        return entry

    extras = ("README.md", "docs", "deploy/systemd", "deploy/kubernetes", "deploy/prometheus", "deploy/grafana")
    with tarfile.open(folder / f"{release.stem}.tar.gz", "w:gz", compresslevel=6) as tarball:
        for file in (release.binary, *release.documents):
            tarball.add(file, f"{release.stem}/{file.name}", filter=without_owner)
        for name in extras:
            tarball.add(REPOSITORY / name, f"{release.stem}/{name}", filter=without_owner)


def platform_tag(binary: Path) -> str:
    """Promises no more than the binary keeps: its newest glibc symbol decides (PEP 600)."""
    headers = output_of("readelf", "--dynamic", "--version-info", "--wide", binary)
    libraries = re.findall(r"Shared library: \[(.+)\]", headers)
    if others := ", ".join(name for name in libraries if not SYSTEM_LIBRARY.fullmatch(name)):
        print(f"warning: the binary needs {others}: the wheel is not manylinux", file=sys.stderr)
        return f"linux_{platform.machine()}"
    # On most architectures pip knows no tag below 2.17.
    minor = max([17, *map(int, re.findall(r"Name: GLIBC_2\.(\d+)", headers))])
    return f"manylinux_2_{minor}_{platform.machine()}"


def write_wheel(release: Release, folder: Path, scratch: Path) -> None:
    """The binary is the wheel's one script, so no Python stands between a caller and the broker."""
    version = release.version.replace("-alpha.", "a").replace("-beta.", "b").replace("-rc.", "rc")
    tree = scratch / "wheel"
    scripts, info = tree / f"ottla-{version}.data/scripts", tree / f"ottla-{version}.dist-info"
    scripts.mkdir(parents=True)
    shutil.copy(release.binary, scripts)
    (info / "licenses").mkdir(parents=True)
    for document in release.documents:
        shutil.copy(document, info / "licenses")
    metadata = [
        "Metadata-Version: 2.4",
        "Name: ottla",
        f"Version: {version}",
        f"Summary: {manifest()['description']}",
        f"License-Expression: {manifest()['license']}",
        *(f"License-File: {document.name}" for document in release.documents),
        "Classifier: Operating System :: POSIX :: Linux",
        "Description-Content-Type: text/markdown",
        "",
        (REPOSITORY / "README.md").read_text(encoding="utf-8"),
    ]
    (info / "METADATA").write_text("\n".join(metadata), encoding="utf-8")
    (info / "WHEEL").write_text(
        "Wheel-Version: 1.0\nGenerator: ottla\nRoot-Is-Purelib: false\n"
        f"Tag: py3-none-{platform_tag(release.binary)}\n"
    )
    python = scratch / "venv/bin/python"
    output_of(sys.executable, "-m", "venv", scratch / "venv")
    output_of(python, "-m", "pip", "install", "--quiet", WHEEL_TOOL)
    output_of(python, "-m", "wheel", "pack", tree, "--dest-dir", folder)
