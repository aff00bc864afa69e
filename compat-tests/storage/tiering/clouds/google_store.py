"""Google Cloud Storage's XML interface, as its documentation describes it."""

import base64
import hashlib
import json
import time
from functools import cache
from pathlib import Path

from history import new_directory
from stand_in import BUCKET, Refusal, Request, StandIn, StoredObject, certificate, openssl

KEY_ID, EMAIL = "0123456789abcdef", "brokers@project.iam.gserviceaccount.com"
SCOPES = {"https://www.googleapis.com/auth/cloud-platform", "https://www.googleapis.com/auth/devstorage.read_write"}


@cache
def key_file(owner: str) -> Path:
    """The file that Google's console offers for download. Only the key of the owner `member` is known to the store."""
    folder = new_directory()
    openssl("genpkey -algorithm RSA -out private.pem", folder)
    key = {"type": "service_account", "private_key_id": KEY_ID, "private_key": (folder / "private.pem").read_text(), "client_email": EMAIL}
    path = folder / f"{owner}.json"
    path.write_text(json.dumps(key))
    return path


def decode(part: str) -> bytes:
    return base64.urlsafe_b64decode(part + "==")


class Google(StandIn):
    has_one_write_per_second = True

    def __init__(self) -> None:
        super().__init__()
        self.member_key, self.signed_tokens = key_file("member"), set()
        gcs = {"endpoint": self.endpoint, "ca.location": certificate(), "key.location": self.member_key}
        self.settings = {"ottla.remote.url": f"gs://{BUCKET}/a/b"} | {f"ottla.remote.gcs.{key}": value for key, value in gcs.items()}

    def is_signed(self, token: str) -> bool:
        text, _, signature = token.rpartition(".")
        folder = new_directory()
        (folder / "signature").write_bytes(decode(signature))
        command = f"dgst -sha256 -prverify {self.member_key.with_name('private.pem')} -signature signature"
        return openssl(command, folder, text.encode()).returncode == 0

    def check_token(self, token: str) -> None:
        """A service account may sign its own token, without asking Google's server for one."""
        refusal = Refusal(401, "AuthenticationRequired", "Authentication required.")
        if token not in self.signed_tokens and not self.is_signed(token):
            raise refusal
        self.signed_tokens.add(token)
        header, claims = (json.loads(decode(part)) for part in token.split(".")[:2])
        is_ours = (header["alg"], header["kid"], claims["iss"], claims["sub"]) == ("RS256", KEY_ID, EMAIL, EMAIL)
        is_current = claims["iat"] <= time.time() < claims["exp"] <= claims["iat"] + 3600
        if not (is_ours and is_current and claims["scope"] in SCOPES):
            raise refusal

    def check(self, request: Request) -> None:
        self.check_token(request.headers.get("Authorization", "").removeprefix("Bearer "))
        if request.method == "POST":
            raise Refusal(400, "NotImplemented", "A header or query you provided requested a function that is not implemented.")
        # A put ignores `If-Match` and `If-None-Match`, and the generation 0 stands for no object.
        old = self.objects.get(request.key)
        wanted = request.headers.get("x-goog-if-generation-match")
        if wanted is not None and wanted != str(old.generation if old else 0):
            raise Refusal(412, "PreconditionFailed", "At least one of the pre-conditions you specified did not hold.")

    def tags(self, _: Request, stored: StoredObject) -> dict[str, str]:
        return {"ETag": f'"{hashlib.md5(stored.body).hexdigest()}"', "x-goog-generation": str(stored.generation)}


class GoogleWithPolicy(Google):
    """An organization's policy fails a put with the status of a conflict."""

    def check(self, request: Request) -> None:
        super().check(request)
        if request.method == "PUT":
            raise Refusal(412, "PreconditionFailed", "A condition did not hold.", "Request violates 'gcp.restrictNonCmekServices'.")
