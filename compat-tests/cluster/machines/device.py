"""A real file system on a block device in memory that can be slow, die, hang or flip a bit.

The device is a file in an outer ext4. Shutting that down fails all reads and writes, and freezing it holds the writes."""

import mmap
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from network import run
from power import POWER_OFF
from replicas import Broker


def mount_new(image: Path, kind: str, size: str, path: Path) -> None:
    path.mkdir()
    run("truncate", f"--size={size}", image)
    run(f"mkfs.{kind}", image)
    # Not every kernel has exFAT.
    run("mount", "--types", "exfat-fuse" if kind == "exfat" else kind, "--options=loop", image, path)


class Device:
    """It takes the place of the node's log directory."""

    def __init__(self, node: Broker, kind: str, write_rate: str = "") -> None:
        self.node, self.base = node, node.host.directory / "device"
        self.outer, self.image, self.path, self.data = (self.base / name for name in ("outer", "outer/image", "inner", "inner/data"))
        self.base.mkdir()
        # This also keeps a shutdown or a freeze from ever reaching one of the machine's own file systems.
        run("mount", "--types=tmpfs", "--options=size=1g", "tmpfs", self.base)
        mount_new(self.base / "image", "ext4", "1G", self.outer)
        mount_new(self.image, kind, "400M", self.path)
        if write_rate:
            (slow := self.base / "slow").mkdir()
            run("umount", self.path)
            run("bindfs", f"--write-rate={write_rate}", self.outer, slow)
            run("mount", "--options=loop", slow / self.image.name, self.path)
        node.settings["log.dirs"] = self.data

    def __enter__(self) -> Device:
        return self

    def __exit__(self, *_: object) -> None:
        self.node.kill()
        run("umount", "--lazy", self.base)

    def die(self) -> None:
        run(sys.executable, "-S", POWER_OFF, self.outer)

    @contextmanager
    def hanging(self) -> Iterator[None]:
        run("fsfreeze", "--freeze", self.outer)
        try:
            yield
        finally:
            run("fsfreeze", "--unfreeze", self.outer)

    def flip_bit(self, text: bytes) -> None:
        """Damages each copy of the text, below the file system. The node must be stopped."""
        run("umount", self.path)
        with open(self.image, "r+b") as file, mmap.mmap(file.fileno(), 0) as image:
            position = image.find(text)
            assert position >= 0, f"{text!r} is not on the device"
            while position >= 0:
                image[position] ^= 1
                position = image.find(text, position)
        run("mount", "--options=loop", self.image, self.path)
