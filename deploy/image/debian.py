"""Files out of Debian's packages, which are downloaded and unpacked but not installed."""

import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "ottla-image")


def output_of(*command: str | Path, cwd: Path | None = None) -> str:
    environment = {**os.environ, "LC_ALL": "C"}
    return subprocess.run(
        command, cwd=cwd, env=environment, check=True, capture_output=True, text=True
    ).stdout


def require_commands() -> None:
    for command in ("apt-get", "cc", "dpkg-deb", "nm", "readelf", "strip"):
        if not shutil.which(command):
            sys.exit(f"error: no `{command}`: the image is built on Debian or Ubuntu, with binutils and gcc")


@dataclass(frozen=True, order=True)
class Package:
    name: str
    version: str
    root: Path
    control: str


class Packages:
    """Some packages with the libraries that they depend on. Remembers which of them were used."""

    def __init__(self, names: list[str], scratch: Path) -> None:
        self.packages = [unpack(deb, scratch / deb.stem) for deb in download(names, scratch)]
        self.used: set[Package] = set()

    def find(self, pattern: str, is_shipped: bool = True) -> list[Path]:
        """The files that match below `/` or `/usr`, in the first package that has any."""
        for package in self.packages:
            files = [*package.root.glob(pattern), *package.root.glob(f"usr/{pattern}")]
            if files:
                if is_shipped:
                    self.used.add(package)
                return sorted(files)
        sys.exit(f"error: none of the image's packages has `{pattern}`")

    def copyright(self, package: Package) -> bytes:
        # A package's folder of documents may be a link to that of another package.
        folder = (package.root / "usr/share/doc" / package.name).resolve().name
        paths = (other.root / "usr/share/doc" / folder / "copyright" for other in self.packages)
        return next(path for path in paths if path.is_file()).read_bytes()

    def listing(self) -> str:
        return "".join(f"{package.name} {package.version}\n" for package in sorted(self.used))


def download(names: list[str], scratch: Path) -> list[Path]:
    # Lists of its own need no root, and give the newest security updates at every build.
    (CACHE / "lists/partial").mkdir(parents=True, exist_ok=True)
    options = [f"-oDir::State::Lists={CACHE}/lists", f"-oDir::Cache::pkgcache={CACHE}/pkgcache.bin"]
    options += ["-oDir::Cache::srcpkgcache=", "-oDir::State::status=/dev/null"]
    options += ["-oAcquire::Languages=none", "-oAcquire::Retries=3", "-oDebug::NoLocking=true"]
    apt = ["flock", str(CACHE), "apt-get", *options]
    # A failure may concern a source that the image does not need; the next step tells.
    update = subprocess.run([*apt, "update", "--error-on=any"], capture_output=True, text=True)
    if update.returncode:
        print(update.stderr, end="", file=sys.stderr)
    plan = output_of(*apt, "install", "--simulate", "--no-install-recommends", *names)
    libraries = re.findall(r"^Inst (z?lib\S+|gcc-\S+-base) ", plan, re.MULTILINE)
    output_of(*apt, "download", *sorted({*names, *libraries}), cwd=scratch)
    return sorted(scratch.glob("*.deb"))


def unpack(deb: Path, root: Path) -> Package:
    output_of("dpkg-deb", "--extract", deb, root)
    control = output_of("dpkg-deb", "--field", deb)
    fields = dict(re.findall(r"^(\S+): (.*)$", control, re.MULTILINE))
    return Package(fields["Package"], fields["Version"], root, control)
