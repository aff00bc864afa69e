"""Hosts, each a network namespace on one bridge, and the cuts between them. The tests and clients are on the bridge.

Both networks are reserved for documentation. Nodes call each other by name on the inner one, and clients use the outer
one, so that an address of the wrong listener shows."""

import itertools
import os
import socket
import subprocess
from pathlib import Path

WORK = Path(os.environ["WORK"]).resolve()
INNER, OUTER = "192.0.2", "198.51.100"
BRIDGE_NUMBER = 254
NUMBERS = itertools.count(1)


def run(*words: object, orders: str = "") -> None:
    subprocess.run([str(word) for word in words], input=orders, text=True, check=True, stdout=subprocess.DEVNULL)


def bring_up(link: str, number: int) -> str:
    addresses = "".join(f"address add {network}.{number}/24 dev {link}\n" for network in (INNER, OUTER))
    return f"{addresses}link set {link} up\nlink set lo up\n"


def prepare() -> None:
    """Makes the bridge, and a resolver that knows the hosts and refuses every other name at once."""
    run("ip", "-batch", "-", orders="link add switch address 02:00:00:00:00:fe type bridge\n")
    run("ip", "-batch", "-", orders=bring_up("switch", BRIDGE_NUMBER))
    hosts = "".join(f"{INNER}.{number} host-{number}\n" for number in range(1, BRIDGE_NUMBER))
    files = {"hosts": f"127.0.0.1 localhost {socket.gethostname()}\n{hosts}", "resolv.conf": "nameserver 127.0.0.1\n"}
    for name, text in files.items():
        (WORK / name).write_text(text)
        if Path("/etc", name).exists():
            run("mount", "--bind", WORK / name, Path("/etc", name))


class Host:
    def __init__(self) -> None:
        number = next(NUMBERS)
        self.name, self.inner_ip, self.outer_ip = f"host-{number}", f"{INNER}.{number}", f"{OUTER}.{number}"
        self.directory = WORK / self.name
        self.directory.mkdir()
        namespace = self.directory / "namespace"
        namespace.touch()
        run("unshare", f"--net={namespace}", "true")
        self.enter = ["nsenter", f"--net={namespace}"]
        link = f"link add {self.name} master switch up type veth peer name eth0 netns {namespace}\n"
        run("ip", "-batch", "-", orders=link)
        run(*self.enter, "ip", "-batch", "-", orders=bring_up("eth0", number))

    def ignore_calls_from(self, caller: "Host", ports: list[int]) -> None:
        """Drops what `caller` sends to these ports, on open connections too. Calls in the other direction work."""
        for port in ports:
            rule = ["--source", caller.inner_ip, "--protocol", "tcp", "--dport", port, "--jump", "DROP"]
            run(*self.enter, "iptables", "--wait", "--append", "INPUT", *rule)

    def heal(self) -> None:
        run(*self.enter, "iptables", "--wait", "--flush")
