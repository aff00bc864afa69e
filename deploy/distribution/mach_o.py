"""Some of what macOS checks before a program starts, since no Mac runs the binary before it is packed."""

import hashlib
import struct
from pathlib import Path

from .platforms import MACH_O_HEADER_BYTES, MACOS_ARM64, VERSION_OFFSETS, platform_of

# LC_LOAD_DYLIB and LC_LOAD_WEAK_DYLIB.
LIBRARY_COMMANDS = (0xC, 0x80000018)
LC_CODE_SIGNATURE = 0x1D


def flaws_of(binary: Path, oldest_version: str) -> list[str]:
    """What would keep the binary from starting on macOS `oldest_version`, such as "10.12", or on a later one."""
    content, position = binary.read_bytes(), MACH_O_HEADER_BYTES
    flaws: list[str] = []
    libraries: list[bytes] = []
    # Only Intel Macs run a program without a signature.
    is_trusted = platform_of(binary) != MACOS_ARM64
    for _ in range(int.from_bytes(content[16:20], "little")):
        command, size, offset = struct.unpack_from("<3I", content, position)
        if command in LIBRARY_COMMANDS:
            libraries.append(content[position + offset : position + size].rstrip(b"\0"))
        elif command == LC_CODE_SIGNATURE:
            is_trusted = has_valid_hashes(content, offset)
        elif command in VERSION_OFFSETS:
            minor, major = struct.unpack_from("<xBH", content, position + VERSION_OFFSETS[command])
            if [major, minor] > [int(part) for part in oldest_version.split(".")]:
                flaws.append(f"it asks for macOS {major}.{minor} instead of {oldest_version}")
        position += size
    if len(set(libraries)) < len(libraries):
        flaws.append("it names a library twice")
    if not is_trusted:
        flaws.append("it has no valid signature")
    return flaws


def has_valid_hashes(content: bytes, signature: int) -> bool:
    """The signature's first blob is its code directory, which has the SHA-256 of each page."""
    directory = signature + struct.unpack_from(">I", content, signature + 16)[0]
    hashes, count, limit, page_shift = struct.unpack_from(">I8xII3xB", content, directory + 16)
    pages = (content[start : min(start + (1 << page_shift), limit)] for start in range(0, limit, 1 << page_shift))
    return b"".join(hashlib.sha256(page).digest() for page in pages) == content[directory + hashes : directory + hashes + 32 * count]
