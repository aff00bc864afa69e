"""What is in the image: a layer out of Debian's packages, and one with Ottla and `rootfs/`."""

import re
from pathlib import Path

from archive import Tree
from debian import Packages, output_of
from placeholders import placeholder_for, protocol_of

ROOTFS = Path(__file__).resolve().parent / "rootfs"
APPUSER = 1000

PACKAGES = "base-files bash busybox ca-certificates coreutils curl grep libc-bin netcat-openbsd".split()
# By their names here and in their packages. Health checks and start scripts call `curl`, `getent`,
# `nc -z` and `nohup`, which Debian's BusyBox does not have, and GNU's options of `grep`. BusyBox's
# `timeout` would leave a zombie at every health check.
PROGRAMS = {name: name for name in "bash busybox curl getent grep nohup timeout".split()}
PROGRAMS["nc"] = "nc.openbsd"

# A new volume takes the mode of the folder that it is mounted on, so any user id can start on these.
DATA_FOLDERS = [
    "bitnami",
    "bitnami/kafka",
    "bitnami/kafka/data",
    "bitnami/zookeeper",
    "data",
    "kafka",
    "opt/kafka/logs",
    "tmp/kafka-logs",
    "tmp/kraft-combined-logs",
    "var/lib/kafka",
    "var/lib/kafka/data",
    "var/lib/redpanda",
    "var/lib/redpanda/data",
    "var/lib/zookeeper",
    "var/lib/zookeeper/data",
]
# Start scripts write here. Group 0 may too, because OpenShift gives that to the user id it picks.
USER_FOLDERS = [
    "etc/confluent/docker",
    "etc/kafka",
    "etc/kafka/docker",
    "etc/kafka/secrets",
    "etc/redpanda",
    "home/appuser",
    "mnt/shared/config",
    "opt/bitnami/kafka",
    "opt/bitnami/kafka/conf",
    "opt/bitnami/kafka/config",
    "opt/kafka",
    "opt/kafka/config",
    "var/log/kafka",
    "work",
]
SCRIPT_FOLDERS = ["opt/bitnami/kafka/bin", "opt/kafka/bin", "usr/bin"]
LINKS = {
    "__cacert_entrypoint.sh": "/entrypoint.sh",
    "etc/kafka/docker/bash-config": "/etc/confluent/docker/bash-config",
    "etc/kafka/kraft/server.properties": "/opt/kafka/config/server.properties",
    "etc/kafka/server.properties": "/opt/kafka/config/server.properties",
    # Apache's and Bitnami's images start in `/`, so people write `./opt/kafka/bin/…`.
    "home/appuser/opt": "/opt",
    "opt/bitnami/scripts/kafka/entrypoint.sh": "/entrypoint.sh",
    "opt/bitnami/scripts/kafka/run.sh": "/etc/kafka/docker/run",
    "opt/kafka/config/kraft/server.properties": "../server.properties",
    "opt/bitnami/zookeeper/bin/zkCli.sh": "/usr/bin/zookeeper-shell",
    "opt/bitnami/zookeeper/bin/zkServer.sh": "/usr/bin/zkServer.sh",
    "run.sh": "/etc/kafka/docker/run",
    "usr/bin/redpanda": "ottla",
    "usr/bin/start-kafka.sh": "/etc/kafka/docker/run",
    "usr/bin/zkCli.sh": "zookeeper-shell",
    "usr/bin/zookeeper-server-start.sh": "zookeeper-server-start",
    "usr/bin/zookeeper-shell.sh": "zookeeper-shell",
}


def system_layer(packages: Packages, binary: Path) -> Tree:
    tree = Tree()
    for folder in ("bin", "lib", "lib64", "sbin"):
        tree.add_directory(f"usr/{folder}")
        tree.add_link(folder, f"usr/{folder}")
    for applet in output_of(packages.find("bin/busybox")[0], "--list").split():
        tree.add_link(f"usr/bin/{applet}", "busybox")
    for name, source in PROGRAMS.items():
        program = packages.find(f"bin/{source}")[0]
        tree.add_file(f"usr/bin/{name}", program.read_bytes(), 0o755)
        add_libraries(tree, packages, program)
    # It is bash in Confluent's image, and commands written for that rely on it.
    tree.add_link("usr/bin/sh", "bash")
    add_libraries(tree, packages, binary)
    authorities = packages.find("share/ca-certificates/mozilla/*.crt")
    bundle = b"".join(path.read_bytes().rstrip() + b"\n" for path in authorities)
    tree.add_file("etc/ssl/certs/ca-certificates.crt", bundle)
    add_credits(tree, packages)
    return tree


def add_libraries(tree: Tree, packages: Packages, program: Path) -> None:
    """Adds the loader and the libraries that `program` needs, and those that they need."""
    headers = output_of("readelf", "--dynamic", "--program-headers", program)
    for name in re.findall(r"\(NEEDED\).*\[(.+)\]", headers):
        is_replaced = protocol_of(name) is not None
        library = packages.find(f"lib/*-linux-*/{name}", is_shipped=not is_replaced)[0]
        path = f"usr/lib/{library.parent.name}/{name}"
        if is_replaced:
            tree.add_file(path, placeholder_for(library), 0o755)
        elif path not in tree.entries:
            tree.add_file(path, library.read_bytes(), 0o755)
            add_libraries(tree, packages, library)
    for loader in re.findall(r"interpreter: (.+)\]", headers):
        library = packages.find(f"lib/*-linux-*/{Path(loader).name}")[0]
        tree.add_link(f"usr{loader}", f"/usr/lib/{library.parent.name}/{library.name}")


def add_credits(tree: Tree, packages: Packages) -> None:
    """Adds the licences, and the files by which vulnerability scanners know the packages."""
    tree.add_file("etc/os-release", packages.find("lib/os-release")[0].read_bytes())
    for licence in packages.find("share/common-licenses/*"):
        tree.add_file(f"usr/share/common-licenses/{licence.name}", licence.read_bytes())
    for package in packages.used:
        tree.add_file(f"usr/share/doc/{package.name}/copyright", packages.copyright(package))
        tree.add_file(f"var/lib/dpkg/status.d/{package.name}", package.control.encode())
    tree.add_file("usr/share/doc/ottla/packages.txt", packages.listing().encode())


def ottla_layer(binary: Path, stripped: Path) -> Tree:
    tree = Tree()
    tree.add_file("usr/bin/ottla", stripped.read_bytes(), 0o755)
    for folder in ("dev", "proc", "root", "run", "sys", "usr/local/bin"):
        tree.add_directory(folder)
    for folder in ("tmp", "var/tmp"):
        tree.add_directory(folder, 0o1777)
    for folder in DATA_FOLDERS:
        tree.add_directory(folder, 0o777, APPUSER)
    for folder in USER_FOLDERS:
        tree.add_directory(folder, 0o775, APPUSER)
    for source in filter(Path.is_file, ROOTFS.rglob("*")):
        # A checkout made on Windows has other line ends, and no modes.
        path, content = source.relative_to(ROOTFS), source.read_bytes().replace(b"\r\n", b"\n")
        mode = 0o755 if content.startswith(b"#!") else 0o644
        if str(path.parent) in USER_FOLDERS:
            tree.add_file(str(path), content, mode | 0o020, APPUSER)
        else:
            tree.add_file(str(path), content, mode)
    for name in output_of(binary, "tools", "--names").split():
        for folder in SCRIPT_FOLDERS:
            tree.add_link(f"{folder}/{name}", "/usr/bin/ottla")
            tree.add_link(f"{folder}/{name}.sh", "/usr/bin/ottla")
    # The vendors' examples pass these files to the console tools.
    for folder in ("etc/kafka", "opt/bitnami/kafka/config", "opt/kafka/config"):
        for client in ("consumer", "producer"):
            tree.add_file(f"{folder}/{client}.properties", b"", 0o664, APPUSER)
    for path, target in LINKS.items():
        tree.add_link(path, target)
    return tree
