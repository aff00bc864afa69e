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
    # Node and Go agree on the system's name, except for Windows, but not on the processor's.
    os: str
    node_arch: str
    go_arch: str

    @property
    def name(self) -> str:
        return f"{self.system}-{self.machine}"

    @property
    def program(self) -> str:
        return "ottla.exe" if self.system == "windows" else "ottla"

    @property
    def node_os(self) -> str:
        return "win32" if self.system == "windows" else self.os


LINUX_X86_64 = Platform("linux", "x86_64", "x86_64-unknown-linux-gnu", "linux", "x64", "amd64")
LINUX_ARM64 = Platform("linux", "aarch64", "aarch64-unknown-linux-gnu", "linux", "arm64", "arm64")
MACOS_ARM64 = Platform("macos", "aarch64", "aarch64-apple-darwin", "darwin", "arm64", "arm64")
MACOS_X86_64 = Platform("macos", "x86_64", "x86_64-apple-darwin", "darwin", "x64", "amd64")
# Its binary is static, so it runs on any Linux.
MUSL_X86_64 = Platform("linux-musl", "x86_64", "x86_64-unknown-linux-musl", "linux", "x64", "amd64")
WINDOWS_X86_64 = Platform("windows", "x86_64", "x86_64-pc-windows-gnu", "windows", "x64", "amd64")
PLATFORMS = (LINUX_X86_64, LINUX_ARM64, MUSL_X86_64, MACOS_ARM64, MACOS_X86_64, WINDOWS_X86_64)

ELF_64 = b"\x7fELF\x02\x01"
BY_ELF_MACHINE = {62: LINUX_X86_64, 183: LINUX_ARM64}
PT_INTERP = 3
PE_X86_64 = b"PE\0\0\x64\x86"
MACH_O_64 = b"\xcf\xfa\xed\xfe"
BY_MACH_O_CPU = {0x0100000C: MACOS_ARM64, 0x01000007: MACOS_X86_64}
MACH_O_HEADER_BYTES = 32
# Where the version stands in LC_BUILD_VERSION, and in LC_VERSION_MIN_MACOSX, which builds for old Intel Macs have instead.
VERSION_OFFSETS = {0x32: 12, 0x24: 8}


def platform_of(binary: Path) -> Platform:
    content = binary.read_bytes()
    if content.startswith(MACH_O_64) and (platform := BY_MACH_O_CPU.get(int.from_bytes(content[4:8], "little"))):
        return platform
    if content.startswith(ELF_64) and (platform := BY_ELF_MACHINE.get(int.from_bytes(content[18:20], "little"))):
        return MUSL_X86_64 if platform == LINUX_X86_64 and is_static(content) else platform
    if content.startswith(b"MZ") and content.startswith(PE_X86_64, int.from_bytes(content[60:64], "little")):
        return WINDOWS_X86_64
    sys.exit(f"error: {binary} is no program for Linux or macOS on x86-64 or arm64, or for Windows on x86-64")


def is_static(elf: bytes) -> bool:
    start, size, count = struct.unpack_from("<32xQ14xHH", elf)
    segment_types = [struct.unpack_from("<I", elf, start + index * size)[0] for index in range(count)]
    return PT_INTERP not in segment_types


def oldest_macos(binary: Path) -> int:
    """The first major version of macOS of which every release loads the binary."""
    content, position = binary.read_bytes(), MACH_O_HEADER_BYTES
    for _ in range(int.from_bytes(content[16:20], "little")):
        command, size = struct.unpack_from("<II", content, position)
        if command in VERSION_OFFSETS:
            minor, major = struct.unpack_from("<HH", content, position + VERSION_OFFSETS[command])
            return major + (minor > 0)
        position += size
    sys.exit(f"error: {binary} does not say which macOS it needs")
