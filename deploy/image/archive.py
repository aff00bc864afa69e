"""Layers, and the archive that holds them: an OCI layout with Docker's `manifest.json` beside it."""

import hashlib
import io
import json
import os
import platform
import subprocess
import tarfile
import time
from collections.abc import Callable
from pathlib import Path, PurePosixPath

# With SOURCE_DATE_EPOCH the same binary and packages give the same archive.
BUILD_TIME = int(os.environ.get("SOURCE_DATE_EPOCH") or time.time())
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
MEDIA_TYPE = "application/vnd.oci.image."


class Tree:
    """Files in memory, with owners and modes that do not depend on who builds."""

    def __init__(self) -> None:
        self.entries: dict[str, tarfile.TarInfo] = {}
        self.contents: dict[str, bytes] = {}

    def add_directory(self, path: str, mode: int = 0o755, owner: int = 0) -> None:
        self._add(path, tarfile.DIRTYPE, mode).uid = owner

    def add_file(self, path: str, content: bytes, mode: int = 0o644, owner: int = 0) -> None:
        entry = self._add(path, tarfile.REGTYPE, mode)
        entry.uid, entry.size = owner, len(content)
        self.contents[path] = content

    def add_link(self, path: str, target: str) -> None:
        self._add(path, tarfile.SYMTYPE, 0o777).linkname = target

    def _add(self, path: str, kind: bytes, mode: int) -> tarfile.TarInfo:
        parent = str(PurePosixPath(path).parent)
        if parent != "." and parent not in self.entries:
            self.add_directory(parent)
        entry = self.entries[path] = tarfile.TarInfo(path)
        entry.type, entry.mode, entry.mtime = kind, mode, BUILD_TIME
        return entry

    def tar(self) -> bytes:
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as tar:
            for path, entry in sorted(self.entries.items()):
                tar.addfile(entry, io.BytesIO(self.contents[path]) if entry.isreg() else None)
        return buffer.getvalue()


def unpack(layers: list[Tree], folder: Path) -> None:
    folder.mkdir(parents=True)
    for layer in layers:
        subprocess.run(["tar", "--extract", "--file=-", "--same-owner", "--same-permissions"], input=layer.tar(), cwd=folder, check=True)


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def blob_path(content: bytes) -> str:
    return f"blobs/{digest(content).replace(':', '/')}"


def encode(value: object) -> bytes:
    return json.dumps(value).encode()


def write(output: Path, layers: list[Tree], settings: dict[str, object], names: list[str], gzip: Callable[[bytes], bytes]) -> None:
    layout = Tree()

    def add_blob(content: bytes, kind: str) -> dict[str, object]:
        layout.add_file(blob_path(content), content)
        return {"mediaType": MEDIA_TYPE + kind, "digest": digest(content), "size": len(content)}

    tars = [layer.tar() for layer in layers]
    packed = [gzip(tar) for tar in tars]
    created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(BUILD_TIME))
    config = encode({
        "created": created,
        "architecture": ARCHITECTURE,
        "os": "linux",
        "config": settings,
        "rootfs": {"type": "layers", "diff_ids": [digest(tar) for tar in tars]},
        "history": [{"created": created, "created_by": "deploy/image/build"} for _ in tars],
    })
    manifest = encode({
        "schemaVersion": 2,
        "mediaType": MEDIA_TYPE + "manifest.v1+json",
        "config": add_blob(config, "config.v1+json"),
        "layers": [add_blob(layer, "layer.v1.tar+gzip") for layer in packed],
    })
    image = add_blob(manifest, "manifest.v1+json")
    keys = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
    entries = [{**image, "annotations": dict.fromkeys(keys, name)} for name in names]
    # Podman drops the health check of an image that it reads from the index. Where that has more
    # than one entry, it reads `manifest.json` instead.
    entries *= 2 if len(entries) == 1 else 1
    layout.add_file("oci-layout", encode({"imageLayoutVersion": "1.0.0"}))
    layout.add_file("index.json", encode({"schemaVersion": 2, "manifests": entries}))
    docker = {"Config": blob_path(config), "RepoTags": names, "Layers": [*map(blob_path, packed)]}
    layout.add_file("manifest.json", encode([docker]))
    partial = Path(f"{output}.part")
    partial.write_bytes(layout.tar())
    partial.replace(output)
