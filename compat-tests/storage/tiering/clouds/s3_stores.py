"""S3, and the habits of services that speak its protocol. Signatures are left to the suite with a real server."""

import base64
import hashlib
import re

from stand_in import BUCKET, Refusal, Request, Response, StandIn, StoredObject, certificate

SECRET = "test-secret"
KMS_KEY = "arn:aws:kms:eu-west-1:000000000000:key/00000000-0000-0000-0000-000000000000"
KMS_REFUSAL = (
    "User: arn:aws:sts::000000000000:assumed-role/brokers-of-the-production-cluster/WebIdentitySession is not authorized to perform: "
    f"kms:GenerateDataKey on resource: {KMS_KEY} because no identity-based policy allows the kms:GenerateDataKey action"
)


class S3(StandIn):
    """`needs` are the settings without which the service refuses its work."""

    needs: dict[str, str] = {}

    def __init__(self, scheme: str = "https") -> None:
        super().__init__(scheme)
        s3 = {"endpoint": self.endpoint, "ca.location": certificate(), "access.key.id": "test", "secret.access.key": SECRET}
        self.plain_settings = {"ottla.remote.url": f"s3://{BUCKET}/a"} | {f"ottla.remote.s3.{key}": value for key, value in s3.items()}
        self.settings = self.plain_settings | {f"ottla.remote.s3.{key}": value for key, value in self.needs.items()}

    def if_match(self, stored: StoredObject) -> str:
        return f'"{stored.generation}"'

    def check(self, request: Request) -> None:
        if request.method == "PUT":
            self.check_put(request)

    def check_put(self, request: Request) -> None:
        old, wanted = self.objects.get(request.key), request.headers.get("If-Match")
        if wanted and not old:
            raise Refusal(404, "NoSuchKey", "The specified key does not exist.")
        if old and ("If-None-Match" in request.headers or wanted not in (None, self.if_match(old))):
            raise Refusal(412, "PreconditionFailed", "At least one of the pre-conditions you specified did not hold")

    def tags(self, _: Request, stored: StoredObject) -> dict[str, str]:
        return {"ETag": f'"{stored.generation}"'}

    def apply(self, request: Request) -> Response:
        if request.method != "POST":
            return super().apply(request)
        keys = re.findall("<Key>(.*?)</Key>", request.body.decode())
        for key in keys:
            self.objects.pop(key, None)
        deletions = "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)
        return Response(200, f"<DeleteResult>{deletions}</DeleteResult>".encode())


class Ceph(S3):
    needs = {"etags": "bare"}

    def if_match(self, stored: StoredObject) -> str:
        return str(stored.generation)


class R2(S3):
    needs = {"region": "auto"}
    has_one_write_per_second = True

    def check(self, request: Request) -> None:
        if "/auto/s3/" not in request.headers["Authorization"]:
            raise Refusal(400, "InvalidRegionName", "The region name is not valid. Must be one of: wnam, enam, weur, eeur, apac, oc, auto")
        super().check(request)

    def tags(self, request: Request, stored: StoredObject) -> dict[str, str]:
        return {"ETag": f'W/"{stored.generation}"'} if request.method == "GET" else super().tags(request, stored)


class LockedBucket(S3):
    """It has Object Lock, and a policy that demands one key of KMS."""

    needs = {"checksum": "sha256", "encryption": "sse-kms", "kms.key.id": KMS_KEY, "kms.bucket.key": "true"}

    def check_put(self, request: Request) -> None:
        if request.headers.get("x-amz-checksum-sha256") != base64.b64encode(hashlib.sha256(request.body).digest()).decode():
            message = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"
            raise Refusal(400, "InvalidRequest", message)
        encryption = [request.headers.get(f"x-amz-server-side-encryption{end}") for end in ("", "-aws-kms-key-id", "-bucket-key-enabled")]
        if encryption != ["aws:kms", KMS_KEY, "true"]:
            raise Refusal(403, "AccessDenied", KMS_REFUSAL)
        super().check_put(request)
