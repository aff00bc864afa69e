"""Certificates, stores and signed tokens, made with `openssl` when a test first needs them."""

import ssl
import subprocess
import time
from pathlib import Path

from connection import SECRET, base64_url
from network import WORK
from plan import once

DIRECTORY = WORK / "keys"
STORE_PASSWORD = f"store-{SECRET}"
HOSTS = "DNS:localhost,IP:127.0.0.1"
NEW_KEY = ("req", "-x509", "-days", 2, "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-utf8")


def openssl(*words: object, stdin: bytes = b"") -> bytes:
    DIRECTORY.mkdir(exist_ok=True)
    done = subprocess.run(["openssl", *map(str, words)], input=stdin, capture_output=True, cwd=DIRECTORY)
    assert done.returncode == 0, f"openssl {words[0]}: {done.stderr.decode()}"
    return done.stdout


@once
def authority(name: str = "authority") -> Path:
    # Python refuses an authority that does not say what its key is for.
    usage = ("-addext", "keyUsage=critical,keyCertSign,cRLSign")
    openssl(*NEW_KEY, *usage, "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt")
    return DIRECTORY / f"{name}.crt"


class Identity:
    """A key and its certificate: apart, in one PEM file, and in a PKCS12 store."""

    def __init__(self, name: str, subject: str = "/CN=broker", hosts: str = HOSTS, issuer: Path | None = None) -> None:
        issuer = issuer or authority()
        self.key, self.certificate, self.pem, self.pkcs12 = (
            DIRECTORY / f"{name}.{end}" for end in ("key", "crt", "pem", "p12")
        )
        extensions = ("-addext", f"subjectAltName={hosts}", "-addext", "basicConstraints=CA:FALSE")
        signer = ("-CA", issuer, "-CAkey", issuer.with_suffix(".key"))
        openssl(*NEW_KEY, "-subj", subject, "-keyout", self.key, "-out", self.certificate, *signer, *extensions)
        self.pem.write_text(self.certificate.read_text() + self.key.read_text())
        openssl(
            "pkcs12",
            "-export",
            "-name",
            name,
            "-in",
            self.pem,
            "-passout",
            f"pass:{STORE_PASSWORD}",
            "-out",
            self.pkcs12,
        )
        self.der = ssl.PEM_cert_to_DER_cert(self.certificate.read_text())

    def valid_between(self, first_day: int, last_day: int) -> "Identity":
        """Signs the PEM file's certificate again, for days counted from today. Only `openssl ca` can set a start."""
        name, issuer = self.pem.stem, authority()
        (DIRECTORY / f"{name}.index").write_text("")
        (DIRECTORY / f"{name}.cnf").write_text(
            f"[own]\ndatabase={name}.index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\n"
            "policy=names\nx509_extensions=leaf\n[names]\ncommonName=supplied\n[leaf]\nbasicConstraints=CA:FALSE\n"
        )
        moments = (time.gmtime(time.time() + 86_400 * day) for day in (first_day, last_day))
        start, end = (time.strftime("%Y%m%d%H%M%SZ", moment) for moment in moments)
        signer = ("-config", f"{name}.cnf", "-name", "own", "-cert", issuer, "-keyfile", issuer.with_suffix(".key"))
        dates = ("-startdate", start, "-enddate", end)
        request = openssl("x509", "-x509toreq", "-in", self.certificate, "-key", self.key)
        signed = openssl("ca", "-batch", "-notext", *signer, *dates, "-in", "/dev/stdin", stdin=request)
        self.pem.write_bytes(signed + self.key.read_bytes())
        return self

    def jks(self, key_password: str) -> Path:
        path = self.pem.with_suffix(".jks")
        source = ["-srckeystore", self.pkcs12, "-srcstorepass", STORE_PASSWORD, "-srcalias", self.pem.stem]
        target = [
            "-destkeystore",
            path,
            "-deststoretype",
            "JKS",
            "-deststorepass",
            STORE_PASSWORD,
            "-destkeypass",
            key_password,
        ]
        options = ["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-noprompt", "-importkeystore"]
        subprocess.run(["keytool", *options, *source, *target], check=True, capture_output=True)
        return path


@once
def broker() -> Identity:
    return Identity("broker")


def trust(identity: Identity | None = None, newest: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> ssl.SSLContext:
    """A client's settings: it verifies the node, and presents this identity if it is asked."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(authority())
    context.maximum_version = newest
    if identity:
        context.load_cert_chain(identity.pem)
    return context


@once
def signing_key(name: str) -> Path:
    openssl("genrsa", "-out", f"{name}.rsa", 2048)
    return DIRECTORY / f"{name}.rsa"


def key_set() -> dict:
    modulus = openssl("rsa", "-in", signing_key("issuer"), "-noout", "-modulus").decode().strip().partition("=")[2]
    key = {
        "kty": "RSA",
        "kid": "one",
        "use": "sig",
        "alg": "RS256",
        "e": "AQAB",
        "n": base64_url(bytes.fromhex(modulus)),
    }
    return {"keys": [key]}


def signed_token(payload: dict, signer: str = "issuer") -> str:
    text = f"{base64_url({'alg': 'RS256', 'kid': 'one'})}.{base64_url(payload)}"
    return f"{text}.{base64_url(openssl('dgst', '-sha256', '-sign', signing_key(signer), stdin=text.encode()))}"
