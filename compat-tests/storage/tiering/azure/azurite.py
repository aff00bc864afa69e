"""Azurite's Blob service, with one account and without its telemetry."""

import base64
import contextlib
import hmac
import os
import re
import ssl
import subprocess
import urllib.parse

from history import new_directory
from local_broker import request
from stand_in import certificate
from verdicts import eventually, expect

ACCOUNT, CONTAINER = "brokers", "the-logs"
KEY = base64.b64encode(b"the key of an account that exists only here").decode()
# Every port is free in the suite's own network.
PORT = 10000
ENDPOINT = f"https://127.0.0.1:{PORT}/{ACCOUNT}"
SAS_VERSION, FAR_FUTURE = "2019-12-12", "2099-01-01T00:00:00Z"


def signed(fields: dict[str, str], lines: list[str]) -> str:
    signature = hmac.digest(base64.b64decode(KEY), "\n".join(lines).encode(), "sha256")
    return urllib.parse.urlencode(fields | {"sv": SAS_VERSION, "sig": base64.b64encode(signature)})


def account_token(rights: str) -> str:
    fields = {"sp": rights, "ss": "b", "srt": "sco", "se": FAR_FUTURE}
    return signed(fields, [ACCOUNT, rights, "b", "sco", "", FAR_FUTURE, "", "", SAS_VERSION, ""])


def container_token(rights: str, expiry: str = FAR_FUTURE) -> str:
    lines = [rights, "", expiry, f"/blob/{ACCOUNT}/{CONTAINER}", "", "", "", SAS_VERSION, "c", *[""] * 6]
    return signed({"sp": rights, "sr": "c", "se": expiry}, lines)


def call_container(method: str, query: str = "") -> str:
    url = f"{ENDPOINT}/{CONTAINER}?restype=container{query}&{account_token('rwdlc')}"
    response = request(method, url, tls=ssl.create_default_context(cafile=certificate()))
    expect(response.status // 100, 2, response.text)
    return response.text


@contextlib.contextmanager
def azurite():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    command = ["azurite-blob", "--disableTelemetry", "--inMemoryPersistence", "--blobHost=127.0.0.1", f"--blobPort={PORT}"]
    command += [f"--cert={certificate()}", f"--key={certificate().with_suffix('.key')}"]
    home, variables = new_directory(), os.environ | {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{KEY}"}
    with (home / "azurite.txt").open("w") as log:
        server = subprocess.Popen(command, cwd=home, env=variables, stdout=log, stderr=log)
    try:
        eventually(lambda: call_container("PUT"), pause_seconds=0.5)
        yield
    finally:
        server.kill()


class Prefix:
    """`login` has settings of `ottla.remote.azure`. A reader gets a token that cannot write."""

    def __init__(self, name: str, login: dict[str, str]) -> None:
        self.name = name
        self.settings = self.settings_with(login)
        self.reader_settings = self.settings_with({"endpoint": ENDPOINT, "sas.token": f"?{account_token('rl')}"})

    def settings_with(self, login: dict[str, str]) -> dict:
        azure = login | {"ca.location": certificate()}
        return {"ottla.remote.url": f"az://{CONTAINER}/{self.name}"} | {f"ottla.remote.azure.{key}": value for key, value in azure.items()}

    def objects(self) -> dict[str, str]:
        """The ETag of each key."""
        return dict(re.findall(r"<Name>(.*?)</Name>.*?<Etag>(.*?)</Etag>", call_container("GET", f"&comp=list&prefix={self.name}/")))

    def keys(self) -> list[str]:
        return list(self.objects())
