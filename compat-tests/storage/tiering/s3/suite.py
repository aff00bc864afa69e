"""Tiered topics on SeaweedFS, with static keys."""

import contextlib
import hashlib
import json
import random
import re
import subprocess
from pathlib import Path

from history import OUTAGES, READS, TOPIC, History, check_from_cold, new_directory, options
from local_broker import Broker, binary
from verdicts import PATIENCE_SECONDS, Shared, check, check_each, eventually, expect, finish, wait_until

HOME = new_directory()
KEY, SECRET = "test", "test-secret"
# All ports are free here, but SeaweedFS names sockets in /tmp after them, which another run must not share.
FIRST_PORT = random.randrange(2000, 9000, 5)
PORTS = {name: port for port, name in enumerate(["master.port", "volume.port", "filer.port", "s3.port", "s3.port.https"], FIRST_PORT)}
PLAIN, SECURE = (f"127.0.0.1:{PORTS[name]}" for name in ("s3.port", "s3.port.https"))
ENDPOINTS = {"http": f"http://{PLAIN}", "https": f"https://{SECURE}"}


def call(method: str, path: str, body: str = "") -> str:
    login = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY}:{SECRET}"]
    content = ["--data", body, "--header", f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}"]
    command = ["curl", "-fsS", "--noproxy", "*", "--max-time", "30", "-X", method, *login, *content, f"http://{PLAIN}/ottla{path}"]
    result = subprocess.run(command, capture_output=True, text=True)
    expect(result.returncode, 0, result.stderr)
    return result.stdout


@contextlib.contextmanager
def seaweedfs():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for name in ("server", "stranger"):
        request = f"openssl req -x509 -nodes -subj /CN={name} -addext subjectAltName=IP:127.0.0.1 -keyout {name}.key -out {name}.pem"
        subprocess.run(request.split(), cwd=HOME, check=True, capture_output=True)
    identity = {"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": KEY, "secretKey": SECRET}]}
    (HOME / "s3.json").write_text(json.dumps({"identities": [identity]}))
    command = "weed server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -volume.max=30 -volume.minFreeSpace=0 -s3"
    command += " -s3.config=s3.json -s3.port.iceberg=0 -s3.key.file=server.key -s3.cert.file=server.pem"
    with (HOME / "seaweedfs.txt").open("w") as log:
        server = subprocess.Popen(command.split() + [f"-{name}={port}" for name, port in PORTS.items()], cwd=HOME, stdout=log, stderr=log)
    try:
        eventually(lambda: call("PUT", ""), pause_seconds=0.5)
        # A new server fails or delays its first puts.
        eventually(lambda: call("PUT", "/first", "x"), pause_seconds=0.5)
        yield
    finally:
        for socket in set(re.findall(r"/tmp/seaweedfs-\S+", Path("/proc/net/unix").read_text())):
            Path(socket).unlink(missing_ok=True)
        server.kill()


class Prefix:
    def __init__(self, name: str, scheme: str = "https") -> None:
        self.name = name
        s3 = {"endpoint": ENDPOINTS[scheme], "ca.location": HOME / "server.pem", "access.key.id": KEY, "secret.access.key": SECRET}
        self.settings = {"ottla.remote.url": f"s3://ottla/{name}"} | {f"ottla.remote.s3.{key}": value for key, value in s3.items()}

    @contextlib.contextmanager
    def outage(self):
        port = self.settings["ottla.remote.s3.endpoint"].rsplit(":", 1)[1]
        rule = f"INPUT --wait --protocol tcp --dport {port} --jump REJECT --reject-with tcp-reset".split()
        subprocess.run(["iptables", "--append", *rule], check=True)
        try:
            yield
        finally:
            subprocess.run(["iptables", "--delete", *rule], check=True)

    def topic_objects(self) -> list[str]:
        return re.findall(rf"<Key>({self.name}/topics/[^<]*[^/<])</Key>", call("GET", ""))


def a_topic_deleted_in_an_outage_leaves_only_foreign_objects(history: History) -> None:
    foreign = history.store.topic_objects()[0].rsplit("/", 1)[0] + "/notes.txt"
    call("PUT", f"/{foreign}", "x")
    with history.store.outage():
        history.broker.tool("topics", "--delete", "--topic", TOPIC)
    eventually(lambda: expect(history.store.topic_objects(), [foreign]))


def expect_refusal(settings: dict, advice: str) -> None:
    command = [binary(), "--ephemeral", "--port=0", *options(Prefix("unused").settings | settings)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert result.returncode == 1 and advice in result.stderr.splitlines()[-1], f"exit code {result.returncode}: {result.stderr}"
    assert SECRET not in result.stderr, "the secret is in the log"


def a_second_cluster_is_refused() -> None:
    settings = Prefix("taken").settings
    with Broker(f"--data-dir={new_directory()}", *options(settings)) as first:
        wait_until(lambda: "taken/cluster" in call("GET", ""), "the first cluster has taken the prefix")
        expect_refusal(settings, f"belongs to the cluster {first.ready['cluster_id']}")


MISTAKES = {
    "key": ("s3.access.key.id", "nobody", "check ottla.remote.s3.access.key.id"),
    "secret": ("s3.secret.access.key", f"{SECRET}-2", "check ottla.remote.s3.secret.access.key"),
    "bucket": ("url", "s3://missing/prefix", "create the bucket"),
    "port": ("s3.endpoint", f"http://127.0.0.1:{PORTS['master.port']}", "this is no S3 server"),
    "http": ("s3.endpoint", f"http://{SECURE}", "check the scheme and port"),
    "https": ("s3.endpoint", f"https://{PLAIN}", "does not speak TLS"),
    "authority": ("s3.ca.location", HOME / "stranger.pem", "check ottla.remote.s3.ca.location"),
}

with seaweedfs():
    for scheme in ENDPOINTS:
        with Shared(History, Prefix(scheme, scheme)) as shared:
            check_from_cold([*READS, *OUTAGES, a_topic_deleted_in_an_outage_leaves_only_foreign_objects], shared, f"{scheme}/")
    for name, (key, value, advice) in MISTAKES.items():
        check(f"a_mistake_is_named/{name}", expect_refusal, {f"ottla.remote.{key}": value}, advice)
    check_each([a_second_cluster_is_refused])
finish()
