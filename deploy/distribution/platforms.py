"""The platforms that the kits serve, and which of them a binary is for."""

import struct
import sys
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Platform:
    system: str
    machine: str
    rust_target: str
    # Node and Go agree on the system's name, but not on the processor's.
    os: str
    node_arch: str
    go_arch: str

    @property
    def name(self) -> str:
        return f"{self.system}-{self.machine}"


LINUX_X86_64 = Platform("linux", "x86_64", "x86_64-unknown-linux-gnu", "linux", "x64", "amd64")
LINUX_ARM64 = Platform("linux", "aarch64", "aarch64-unknown-linux-gnu", "linux", "arm64", "arm64")
MACOS_ARM64 = Platform("macos", "aarch64", "aarch64-apple-darwin", "darwin", "arm64", "arm64")
PLATFORMS = (LINUX_X86_64, LINUX_ARM64, MACOS_ARM64)

ELF_64 = b"\x7fELF\x02\x01"
BY_ELF_MACHINE = {62: LINUX_X86_64, 183: LINUX_ARM64}
MACH_O_ARM64 = b"\xcf\xfa\xed\xfe\x0c\x00\x00\x01"
MACH_O_HEADER_BYTES = 32
LC_BUILD_VERSION = 0x32


def platform_of(binary: Path) -> Platform:
    with binary.open("rb") as file:
        header = file.read(20)
    if header.startswith(MACH_O_ARM64):
        return MACOS_ARM64
    if header.startswith(ELF_64) and (platform := BY_ELF_MACHINE.get(int.from_bytes(header[18:], "little"))):
        return platform
    sys.exit(f"error: {binary} is no program for Linux on x86-64 or arm64, or for macOS on arm64")


def oldest_macos(binary: Path) -> int:
    """The first major version of macOS of which every release loads the binary."""
    content, position = binary.read_bytes(), MACH_O_HEADER_BYTES
    for _ in range(int.from_bytes(content[16:20], "little")):
        command, size = struct.unpack_from("<II", content, position)
        if command == LC_BUILD_VERSION:
            minor, major = struct.unpack_from("<HH", content, position + 12)
            return major + (minor > 0)
        position += size
    sys.exit(f"error: {binary} does not say which macOS it needs")
