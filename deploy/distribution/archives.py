"""The tarball and the wheels, each around a binary that is already built."""

import base64
import hashlib
import re
import shutil
import sys
import tarfile
import zipfile
from dataclasses import dataclass
from pathlib import Path

from image.checkout import REPOSITORY
from image.debian import output_of

from .platforms import Platform, oldest_macos
from .project import manifest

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
    extras = ["README.md", "CHANGELOG.md", "SECURITY.md", "docs"]
    extras += ["deploy/systemd", "deploy/kubernetes", "deploy/prometheus", "deploy/grafana"]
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
        return f"macosx_{oldest_macos(binary)}_0_arm64"
    headers = output_of("readelf", "--dynamic", "--version-info", "--wide", binary)
    libraries = re.findall(r"Shared library: \[(.+)\]", headers)
    if others := ", ".join(name for name in libraries if not SYSTEM_LIBRARY.fullmatch(name)):
        print(f"warning: the binary needs {others}: the wheel is not manylinux", file=sys.stderr)
        return f"linux_{platform.machine}"
    # On most architectures pip knows no tag below 2.17.
    minor = max([17, *map(int, re.findall(r"Name: GLIBC_2\.(\d+)", headers))])
    return f"manylinux_2_{minor}_{platform.machine}"


def write_wheels(release: Release, folder: Path, scratch: Path) -> None:
    for platform in release.kit_binaries:
        write_wheel(release, platform, folder, scratch / f"wheel-{platform.name}")


def write_wheel(release: Release, platform: Platform, folder: Path, tree: Path) -> None:
    """The binary is the wheel's one script, so no Python stands between a caller and the broker."""
    version = release.version.replace("-alpha.", "a").replace("-beta.", "b").replace("-rc.", "rc").replace("-dev", ".dev0")
    binary = release.kit_binaries[platform]
    scripts, info = tree / f"ottla-{version}.data/scripts", tree / f"ottla-{version}.dist-info"
    scripts.mkdir(parents=True)
    shutil.copy(binary, scripts / "ottla")
    shutil.copytree(REPOSITORY / "kits/python/ottla", tree / "ottla", ignore=shutil.ignore_patterns("__pycache__"))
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
        # pytest loads the plugin unasked, so on an older Python it would break every test.
        "Requires-Python: >=3.8",
        "Classifier: Framework :: Pytest",
        f"Classifier: Operating System :: {'MacOS' if platform.system == 'macos' else 'POSIX :: Linux'}",
        "Description-Content-Type: text/markdown",
        "",
        (REPOSITORY / "kits/python/README.md").read_text(encoding="utf-8"),
    ]
    (info / "METADATA").write_text("\n".join(metadata), encoding="utf-8")
    tag = f"py3-none-{platform_tag(platform, binary)}"
    (info / "WHEEL").write_text(f"Wheel-Version: 1.0\nGenerator: ottla\nRoot-Is-Purelib: false\nTag: {tag}\n")
    (info / "entry_points.txt").write_text("[pytest11]\nottla = ottla.pytest_plugin\n")
    pack_wheel(tree, info, folder / f"ottla-{version}-{tag}.whl")


def pack_wheel(tree: Path, info: Path, wheel: Path) -> None:
    files = sorted(file for file in tree.rglob("*") if file.is_file())
    digests = (base64.urlsafe_b64encode(hashlib.sha256(file.read_bytes()).digest()).decode().rstrip("=") for file in files)
    rows = [f"{file.relative_to(tree)},sha256={digest},{file.stat().st_size}\n" for file, digest in zip(files, digests, strict=True)]
    (info / "RECORD").write_text("".join(rows) + f"{info.name}/RECORD,,\n")
    with zipfile.ZipFile(wheel, "w", zipfile.ZIP_DEFLATED, strict_timestamps=False) as archive:
        for file in [*files, info / "RECORD"]:
            archive.write(file, file.relative_to(tree))
