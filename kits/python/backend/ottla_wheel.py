"""Writes the kit's wheel, for a release and as the build backend of a clone (PEP 517). It must run on Python 3.8."""

from __future__ import annotations

import base64
import hashlib
import os
import re
import subprocess
import sys
import sysconfig
import zipfile
from collections.abc import Sequence
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
KIT = REPOSITORY / "kits/python"
# By the beginning of a platform's tag.
SYSTEMS = {"mac": "MacOS", "win": "Microsoft :: Windows"}


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    # Without a broker the kit still installs, so that a shared list of dependencies works on Windows.
    given = os.environ.get("OTTLA_BIN")
    binary = (Path(given) if given else None) if sys.platform == "win32" else find_binary()
    # Installers know only the major versions of macOS since 11.
    platform = re.sub(r"^(macosx-(?!10\.)\d+)[.\d]*", r"\1.0", sysconfig.get_platform())
    tag = re.sub(r"[-.]", "_", platform)
    return write_wheel(Path(wheel_directory), cargo_field("version"), tag, binary, [REPOSITORY / "LICENSE"])


class UnsupportedOperation(Exception):
    """Tells an installer to build the wheel directly."""


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    raise UnsupportedOperation("Ottla has no source package; build a wheel")


def build_editable(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    sys.exit("error: the kit carries a binary, so it cannot be editable; install it without -e")


def find_binary() -> Path:
    done = subprocess.run(["sh", REPOSITORY / "kits/binary"], stdout=subprocess.PIPE)
    if done.returncode:
        sys.exit(done.returncode)
    return Path(os.fsdecode(done.stdout).rstrip("\n"))


def cargo_field(name: str) -> str:
    return re.findall(rf'^{name} = "(.*)"$', (REPOSITORY / "Cargo.toml").read_text(encoding="utf-8"), re.MULTILINE)[0]


def metadata(version: str, platform_tag: str, documents: Sequence[Path]) -> str:
    lines = [
        "Metadata-Version: 2.4",
        "Name: ottla",
        f"Version: {version}",
        f"Summary: {cargo_field('description')}",
        f"License-Expression: {cargo_field('license')}",
        *(f"License-File: {document.name}" for document in documents),
        # pytest loads the plugin unasked, so on an older Python it would break every test.
        "Requires-Python: >=3.8",
        "Classifier: Framework :: Pytest",
        f"Classifier: Operating System :: {SYSTEMS.get(platform_tag[:3], 'POSIX :: Linux')}",
        "Description-Content-Type: text/markdown",
        "",
        (KIT / "README.md").read_text(encoding="utf-8"),
    ]
    return "\n".join(lines)


def write_wheel(folder: Path, version: str, platform_tag: str, binary: Path | None, documents: Sequence[Path]) -> str:
    """Returns the file's name. The binary is the wheel's one script, so no Python stands between a caller and the broker."""
    version = version.replace("-alpha.", "a").replace("-beta.", "b").replace("-rc.", "rc").replace("-dev", ".dev0")
    program = "ottla.exe" if platform_tag.startswith("win") else "ottla"
    script, info, tag = f"ottla-{version}.data/scripts/{program}", f"ottla-{version}.dist-info", f"py3-none-{platform_tag}"
    files = {f"ottla/{file.name}": file.read_bytes() for file in sorted((KIT / "ottla").iterdir()) if file.is_file()}
    if binary:
        files[script] = binary.read_bytes()
    files.update({f"{info}/licenses/{document.name}": document.read_bytes() for document in documents})
    files[f"{info}/METADATA"] = metadata(version, platform_tag, documents).encode()
    files[f"{info}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: ottla\nRoot-Is-Purelib: false\nTag: {tag}\n".encode()
    files[f"{info}/entry_points.txt"] = b"[pytest11]\nottla = ottla.pytest_plugin\n"
    rows = [f"{name},sha256={digest(content)},{len(content)}\n" for name, content in files.items()]
    files[f"{info}/RECORD"] = "".join([*rows, f"{info}/RECORD,,\n"]).encode()
    wheel = folder / f"ottla-{version}-{tag}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if name == script else 0o100644) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return wheel.name


def digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
