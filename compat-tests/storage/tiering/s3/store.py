"""SeaweedFS, with static keys."""

import contextlib
import hashlib
import json
import random
import re
import subprocess
from pathlib import Path

from history import new_directory
from verdicts import eventually, expect

HOME = new_directory()
KEY, SECRET = "test", "test-secret"
RIGHTS = {KEY: ["Admin"], "reader": ["Read", "List"]}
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
    identities = [{"name": key, "actions": RIGHTS[key], "credentials": [{"accessKey": key, "secretKey": SECRET}]} for key in RIGHTS]
    (HOME / "s3.json").write_text(json.dumps({"identities": identities}))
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
        self.reader_settings = self.settings | {"ottla.remote.s3.access.key.id": "reader"}

    @contextlib.contextmanager
    def outage(self):
        port = self.settings["ottla.remote.s3.endpoint"].rsplit(":", 1)[1]
        rule = f"INPUT --wait --protocol tcp --dport {port} --jump REJECT --reject-with tcp-reset".split()
        subprocess.run(["iptables", "--append", *rule], check=True)
        try:
            yield
        finally:
            subprocess.run(["iptables", "--delete", *rule], check=True)

    def objects(self) -> dict[str, str]:
        """The ETag of each key."""
        return dict(re.findall(r"<Key>([^<]*[^/<])</Key>.*?<ETag>(.*?)</ETag>", call("GET", f"?prefix={self.name}%2F")))
