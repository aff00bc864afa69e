"""The test kits for Node, Go and the JVM. Each is one package of code, and a package per binary."""

import hashlib
import json
import tarfile
import zipfile
from collections.abc import Mapping
from pathlib import Path

from image.checkout import REPOSITORY
from image.debian import output_of

from .archives import Release, without_owner
from .platforms import LINUX_X86_64, MUSL_X86_64, Platform
from .project import manifest

KITS = REPOSITORY / "kits"

GO_BINARY_PACKAGE = """\
// Package binary carries ottla for {os}/{arch}.
package binary

import _ "embed"

// Program is the executable file.
//
//go:embed ottla
var Program string

// Checksum is the SHA-256 of Program.
const Checksum = "{checksum}"
"""
GO_BINARY_IMPORT = """\
package ottla

import binary "{module}"

func init() {{ carriedBinary, carriedChecksum = binary.Program, binary.Checksum }}
"""


def write_npm_packages(release: Release, folder: Path, scratch: Path) -> None:
    tree = scratch / "node"
    output_of("node", KITS / "node/build.mjs", tree / "dist")

    def pack(fields: Mapping[str, object], files: Mapping[str, Path]) -> None:
        description = tree / "packed.json"
        description.write_text(json.dumps({**fields, "version": release.version, "license": manifest()["license"]}, indent=2) + "\n")
        with tarfile.open(folder / f"{fields['name']}-{release.version}.tgz", "w:gz", compresslevel=6) as package:
            for name, file in {"package.json": description, **files}.items():
                package.add(file, f"package/{name}", filter=without_owner)

    # The kit does not name the binaries' packages as dependencies, because pnpm would ask a public registry for them.
    own = json.loads((REPOSITORY / "package.json").read_text())
    kit = {key: own[key] for key in ("name", "description", "type", "engines")} | {"main": "dist/index.js", "types": "dist/index.d.ts"}
    for platform, binary in release.kit_binaries.items():
        name = f"{kit['name']}-{platform.node_os}-{platform.node_arch}"
        # Yarn would otherwise keep the binary in a zip file, where it cannot be run.
        fields = {"name": name, "description": f"Ottla's binary for {platform.name}", "preferUnplugged": True}
        if platform == MUSL_X86_64:
            fields |= {"name": f"{name}-musl", "libc": ["musl"]}
        pack({**fields, "os": [platform.node_os], "cpu": [platform.node_arch]}, {platform.program: binary, **documents_of(release)})
    pack(kit, {"dist": tree / "dist", "LICENSE": REPOSITORY / "LICENSE", "README.md": KITS / "node/README.md"})


def write_go_modules(release: Release, folder: Path, scratch: Path) -> None:
    """Writes the files that a module proxy serves, for `GOPROXY=file://…`."""
    proxy, version = scratch / "go", f"v{release.version}"
    root = KITS / "go"
    sources = [*sorted(root.rglob("*.go")), root / "go.mod", root / "README.md"]
    files = {str(file.relative_to(root)): file.read_bytes() for file in sources}
    files["LICENSE"] = (REPOSITORY / "LICENSE").read_bytes()
    kit = files["go.mod"].split()[1].decode()
    for platform, binary in release.kit_binaries.items():
        # Go has no build constraint for the C library, so it gets the binary that runs with any.
        if platform == LINUX_X86_64 and MUSL_X86_64 in release.kit_binaries:
            continue
        module = f"{kit}/binary/{platform.os}-{platform.go_arch}"
        write_go_module(proxy, module, version, go_binary_module(release, module, platform, binary))
        files["go.mod"] += f"\nrequire {module} {version}\n".encode()
        # The end of the file's name is its build constraint.
        files[f"binary_{platform.os}_{platform.go_arch}.go"] = GO_BINARY_IMPORT.format(module=module).encode()
    write_go_module(proxy, kit, version, files)
    write_repository(proxy, folder / f"ottla-{release.version}.go.tar")


def go_binary_module(release: Release, module: str, platform: Platform, binary: Path) -> dict[str, bytes]:
    program = binary.read_bytes()
    source = GO_BINARY_PACKAGE.format(os=platform.os, arch=platform.go_arch, checksum=hashlib.sha256(program).hexdigest())
    documents = {name: file.read_bytes() for name, file in documents_of(release).items()}
    return {"go.mod": f"module {module}\n\ngo 1.21\n".encode(), "binary.go": source.encode(), "ottla": program, **documents}


def write_go_module(proxy: Path, module: str, version: str, files: Mapping[str, bytes]) -> None:
    versions = proxy / module / "@v"
    versions.mkdir(parents=True)
    (versions / "list").write_text(f"{version}\n")
    (versions / f"{version}.info").write_text(json.dumps({"Version": version}))
    (versions / f"{version}.mod").write_bytes(files["go.mod"])
    with zipfile.ZipFile(versions / f"{version}.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(f"{module}@{version}/{name}", content)


def write_jars(release: Release, folder: Path, scratch: Path) -> None:
    options = [f"--output={scratch / 'maven'}", f"--version={release.version}", *(f"--document={file}" for file in release.documents)]
    output_of(KITS / "jvm/build", *options, *(f"{platform.name}={binary}" for platform, binary in release.kit_binaries.items()))
    write_repository(scratch / "maven", folder / f"ottla-{release.version}.maven.tar")


def write_repository(tree: Path, archive: Path) -> None:
    """Its packages are compressed already. All versions unpack into the same folder, such as `ottla-go`."""
    with tarfile.open(archive, "w") as tarball:
        tarball.add(tree, f"ottla-{tree.name}", filter=without_owner)


def documents_of(release: Release) -> dict[str, Path]:
    return {document.name: document for document in release.documents}
