"""`--sasl` and `--tls auto`: clients work with nothing but the files that the ready line names."""

import ssl
from pathlib import Path

from connection import SECRET, Connection, password_of
from plan import test
from real_clients import java_with, run
from runner import PATIENCE_SECONDS, eventually, expect, only_on_ottla
from server import MECHANISMS, SUBJECT, Node

USERS = ",".join(f"{user}:{password_of(user)}" for user in ("alice", "bob"))
# The arguments, the variables, and the protocol that results.
WAYS = {
    "--sasl": (["--sasl", USERS], {}, "SASL_PLAINTEXT"),
    "--tls auto": (["--tls", "auto"], {}, "SSL"),
    "both": (["--sasl", USERS, "--tls", "auto"], {}, "SASL_SSL"),
    "both as variables": ([], {"OTTLA_SASL": USERS, "OTTLA_TLS": "auto"}, "SASL_SSL"),
}


def open_secrets(node: Node) -> list[Path]:
    files = (path for path in Path(node.data).rglob("*") if path.is_file() and path.stat().st_mode & 0o077)
    return [path for path in files if any(word in path.read_bytes() for word in (SECRET.encode(), b"PRIVATE KEY"))]


def check(number: int, arguments: list[str], variables: dict[str, str], protocol: str) -> None:
    with Node(f"switches-{number}") as node:
        node.run([SUBJECT, "--data-dir", node.data, "--port=0", "--http-port=0", *arguments], variables)
        ready, topic = node.wait_until_ready().ready_line(), f"switches-{number}"
        expect(ready["security_protocol"], protocol, "the protocol")
        expect(java_with(ready["client_properties"], ready["bootstrap"], topic).strip(), topic, "what Java read")
        kcat = ["kcat", "-m", PATIENCE_SECONDS, "-F", ready["librdkafka_properties"], "-b", ready["bootstrap"]]
        expect(run(*kcat, "-C", "-t", topic, "-e").strip(), topic, "what kcat read")
        tool = [SUBJECT, "tools", "topics", "--list", "--command-config", ready["client_properties"]]
        assert topic in run(*tool, "--bootstrap-server", ready["bootstrap"]).split(), (
            "Ottla's tool does not list the topic"
        )
        tls = ssl.create_default_context(cafile=ready["ca_certificate"]) if "SSL" in protocol else None

        def connect() -> Connection:
            return Connection(int(ready["bootstrap"].rpartition(":")[2]), tls)

        if "SASL" in protocol:
            codes = [connect().plain("bob"), *(connect().scram(name, "bob") for name in MECHANISMS[1:3])]
            codes += [connect().plain("bob", "guess"), connect().call("SaslHandshake", 1, mechanism="OAUTHBEARER")]
            expect([answer.error_code for answer in codes], [0, 0, 0, 58, 33], "the logins")
        assert SECRET not in node.output(), "a password is in the log"
        # The node may rename or delete a file that has just been listed.
        expect(eventually(lambda: open_secrets(node)), [], "files with secrets that others may read")


for number, (name, way) in enumerate(WAYS.items()):
    test(f"switches: {name}")(only_on_ottla(lambda number=number, way=way: check(number, *way)))
