"""What is compiled into the binary, and the licence texts that must go wherever it goes."""

import re
import sys
from dataclasses import dataclass
from pathlib import Path

from image.checkout import REPOSITORY
from image.debian import output_of

from .platforms import MUSL_X86_64, WINDOWS_X86_64
from .project import Crate, dependencies

LICENCE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)


@dataclass(frozen=True)
class CLibrary:
    name: str
    licence: str
    licence_file: str


# By the crate that carries the source. A crate's own metadata does not cover it.
C_LIBRARIES = {
    "aws-lc-sys": CLibrary("AWS-LC", "Apache-2.0 OR ISC, and others", "aws-lc/LICENSE"),
    "lz4-sys": CLibrary("LZ4", "BSD-2-Clause", "liblz4/lib/LICENSE"),
    "zstd-sys": CLibrary("Zstandard", "BSD-3-Clause", "zstd/LICENSE"),
}
BINDINGS_ONLY = {"linux-raw-sys", "core-foundation-sys", "windows-sys"}


@dataclass(frozen=True)
class Component:
    title: str
    licence: str
    texts: list[Path]


def components(targets: list[str]) -> list[Component]:
    linked = dependencies("normal,no-proc-macro", targets)
    for name in {crate["name"] for crate in linked} - C_LIBRARIES.keys() - BINDINGS_ONLY:
        if name.endswith("-sys"):
            sys.exit(f"error: say in {__file__} whether {name} brings a C library")
    notice = REPOSITORY / "src/schema/protobuf/built_in/LICENSE"
    title = "Protobuf definitions of Google and Confluent"
    found = [Component(title, "BSD-3-Clause AND Apache-2.0", [notice])]
    if MUSL_X86_64.rust_target in targets:
        text = REPOSITORY / "deploy/distribution/musl/COPYRIGHT"
        found.append(Component("C library musl, in the static binary", "MIT", [text]))
    if WINDOWS_X86_64.rust_target in targets:
        text = REPOSITORY / "deploy/distribution/mingw/COPYING"
        found.append(Component("C runtime MinGW-w64, in the binary for Windows", "ZPL-2.1", [text]))
    for crate in dependencies("normal,build", targets):
        if library := C_LIBRARIES.get(crate["name"]):
            title = f"C library {library.name}, from {crate['name']} {crate['version']}"
            text = Path(crate["manifest_path"]).parent / library.licence_file
            found.append(Component(title, library.licence, [text]))
    for crate in linked:
        texts = licence_files(crate)
        found.append(Component(f"crate {crate['name']} {crate['version']}", crate["license"], texts))
    return found


def licence_files(crate: Crate) -> list[Path]:
    entries = Path(crate["manifest_path"]).parent.iterdir()
    matches = [entry for entry in entries if LICENCE_FILE.match(entry.name)]
    if files := [file for entry in matches for file in [entry, *entry.glob("*")] if file.is_file()]:
        return sorted(files)
    if "Apache-2.0" in (crate["license"] or "").split(" OR "):
        # This licence names no holder, so one copy of its text serves every crate that offers it.
        return [REPOSITORY / "LICENSE"]
    sys.exit(f"error: the crate {crate['name']} has no licence text; see {__file__}")


def listing(parts: list[Component]) -> str:
    rust = output_of("rustc", "--version").split()[1]
    return (
        "Compiled into the binary. The unchanged source of each crate is published under this name\n"
        "and version in Cargo's public registry.\n\n"
        f"Rust standard library {rust}: MIT OR Apache-2.0\n"
    ) + "".join(f"{part.title}: {part.licence}\n" for part in parts)


def debian_listing(packages: str) -> str:
    return (
        "\nAlso in the image: files of these packages, whose licences (the GPL and the LGPL among\n"
        "them) are at the paths below. `apt-get source NAME=VERSION` fetches their source.\n\n"
    ) + "".join(
        f"package {line}: /usr/share/doc/{line.split()[0]}/copyright\n"
        for line in packages.splitlines()
    )


def write_notices(parts: list[Component], folder: Path) -> list[Path]:
    """Each text stands once, below the names of all that it covers."""
    titles_by_text: dict[str, list[str]] = {}
    for part in parts:
        for file in part.texts:
            text = file.read_text(encoding="utf-8", errors="replace").strip("\n")
            titles_by_text.setdefault(text, []).append(part.title)
    sections = ["\n".join(["=" * 80, *titles, "", text]) for text, titles in titles_by_text.items()]
    notices = folder / "THIRD-PARTY-LICENSES.txt"
    notices.write_text("\n\n".join([listing(parts), *sections]) + "\n", encoding="utf-8")
    sysroot = Path(output_of("rustc", "--print=sysroot").strip())
    of_rust = folder / "RUST-LIBRARY-LICENSES.html"
    of_rust.write_bytes((sysroot / "share/doc/rust/COPYRIGHT-library.html").read_bytes())
    return [notices, of_rust]
