"""Handshakes that fail, stores of each type, principals, and certificates that change while the node runs."""

import os
import shutil
import ssl
import warnings

import keys
import shared
from connection import Connection
from keys import Identity, trust
from plan import test
from runner import IS_KAFKA, eventually, expect, only_on_ottla

TLS_1_2, TLS_1_3 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
INVALID_REQUEST = 42


def connect(listener: str, context: ssl.SSLContext | None = None) -> Connection:
    return shared.node().connect(listener, context or trust())


def alert(listener: str, context: ssl.SSLContext) -> str:
    """In TLS 1.3 the client has finished its handshake before the node judges its certificate."""
    try:
        return f"no alert, but {connect(listener, context).rest()}"
    except ssl.SSLError as error:
        return error.reason.partition("_ALERT_")[2] or error.reason


def certificate(listener: str) -> bytes:
    return connect(listener).socket.getpeercert(binary_form=True)


def replace_store(listener: str, identity: Identity) -> str:
    path = shared.node().directory / f"{listener}.p12"
    os.replace(shutil.copy(identity.pkcs12, path.with_suffix(".new")), path)
    return str(path)


def set_location(listener: str, path: object) -> int:
    key = f"listener.name.{listener.lower()}.ssl.keystore.location"
    return shared.node().admin().set_broker_configs({key: path}).error_code


@test("tls: plain text gets an alert")
def _():
    (connection := shared.node().connect("TLS")).send("ApiVersions", 0)
    expect(connection.rest().hex(" "), "15 03 03 00 02 02 50", "the answer")


@test("tls: a handshake on a port without TLS closes")
def _():
    for listener in ("OPEN", "SASL"):
        (connection := shared.node().connect(listener)).socket.sendall(bytes.fromhex("16 0301 0200 01"))
        connection.expect_closed()


@test("tls: an old or disabled protocol gets its alert")
def _():
    with warnings.catch_warnings(action="ignore"):
        old = trust(newest=ssl.TLSVersion.TLSv1_1)
        old.minimum_version = ssl.TLSVersion.TLSv1
    old.set_ciphers("ALL:@SECLEVEL=0")
    expect(alert("TLS", old), "PROTOCOL_VERSION", "TLS 1.1")
    (new := trust()).minimum_version = TLS_1_3
    expect(alert("NARROW", new), "PROTOCOL_VERSION", "TLS 1.3 where only 1.2 is enabled")


@test("tls: only the listed cipher is used")
def _():
    expect(connect("NARROW").socket.cipher()[:2], ("ECDHE-ECDSA-AES256-GCM-SHA384", "TLSv1.2"), "the cipher")
    (other := trust(newest=TLS_1_2)).set_ciphers("ECDHE-ECDSA-AES128-GCM-SHA256")
    expect(alert("NARROW", other), "HANDSHAKE_FAILURE", "no common cipher")


@test("tls: a missing certificate gets its alert")
def _():
    # Kafka's alert depends on its Java. Ottla sends that of Java 17, which librdkafka's tests expect.
    expect(alert("MUTUAL", trust(newest=TLS_1_2)), "HANDSHAKE_FAILURE" if IS_KAFKA else "BAD_CERTIFICATE", "TLS 1.2")
    expect(alert("MUTUAL", trust()), "CERTIFICATE_REQUIRED", "TLS 1.3")


@test("tls: a stranger's certificate gets its alert, even where none is needed")
def _():
    stranger = Identity("stranger", "/CN=admin", issuer=keys.authority("strangers"))
    for listener in ("MUTUAL", "TLS"):
        expect(alert(listener, trust(stranger)), "CERTIFICATE_UNKNOWN", listener)


@test("tls: a certificate that has expired, or is not valid yet, gets its alert")
def _():
    current = Identity("current", "/CN=dated").valid_between(-1, 1)
    expect(connect("MUTUAL", trust(current)).principal(), "User:CN=dated", "the principal within the dates")
    for name, days in {"expired": (-2, -1), "early": (1, 2)}.items():
        identity = Identity(name, "/CN=dated").valid_between(*days)
        for listener in ("MUTUAL", "TLS", "SASL_MUTUAL"):
            for version in (TLS_1_2, TLS_1_3):
                sent = alert(listener, trust(identity, version))
                expect(sent, "CERTIFICATE_UNKNOWN", f"{name}, on {listener} with {version.name}")


@test("tls: PKCS12 without a type, JKS, a PEM file and inline PEM")
def _():
    for listener in ("TLS", "JKS", "PEM", "INLINE"):
        for version in (TLS_1_2, TLS_1_3):
            (connection := connect(listener, trust(newest=version))).expect_served()
            expect(connection.socket.getpeercert(binary_form=True), keys.broker().der, f"the certificate of {listener}")


@test("tls: the principal is the subject, or what the listener's rules make of it")
def _():
    plain, odd = Identity("plain", "/O=Acme/CN=plain"), Identity("odd", '/C=DE/O=a, b; "c" <d>/CN=Jörg')
    expect(connect("MUTUAL", trust(plain)).principal(), "User:PLAIN", "by the rule")
    expect(connect("TLS", trust(plain)).principal(), "User:CN=plain,O=Acme", "without rules")
    expect(connect("MUTUAL", trust(odd)).principal(), r"User:CN=Jörg,O=a\, b\; \"c\" \<d\>,C=DE", "by default")


@test("tls: with SASL only the listener's own setting asks for a certificate, and the user counts")
def _():
    expect((connection := connect("SASL_TLS")).plain("alice").error_code, 0, "the login without a certificate")
    connection.expect_served()
    expect(alert("SASL_MUTUAL", trust()).startswith("no alert"), False, "the acceptance of no certificate")
    (connection := connect("SASL_MUTUAL", trust(Identity("beside-sasl", "/CN=admin")))).plain("bob")
    expect(connection.principal(), "User:bob", "the principal")


@test("tls: a replaced store is noticed")
@only_on_ottla
def _():
    before = connect("WATCHED")
    replace_store("WATCHED", renewed := Identity("watched"))
    eventually(lambda: expect(certificate("WATCHED"), renewed.der, "the certificate"))
    before.expect_served()


@test("tls: setting the same location again reads the store")
def _():
    before, renewed = connect("RELOADED"), Identity("reloaded")
    expect(set_location("RELOADED", replace_store("RELOADED", renewed)), 0, "IncrementalAlterConfigs")
    eventually(lambda: expect(certificate("RELOADED"), renewed.der, "the certificate"))
    before.expect_served()


@test("tls: a new location is checked first")
def _():
    invalid = {
        "fewer names": Identity("fewer", hosts="DNS:localhost").pkcs12,
        "another subject": Identity("renamed", "/CN=other").pkcs12,
        "no store": keys.authority(),
        "no file": keys.DIRECTORY / "missing",
    }
    expect(
        {name: set_location("MOVED", path) for name, path in invalid.items()},
        dict.fromkeys(invalid, INVALID_REQUEST),
        "codes",
    )
    expect(certificate("MOVED"), keys.broker().der, "the certificate after the refusals")
    expect(set_location("MOVED", (moved := Identity("moved")).pkcs12), 0, "a valid store")
    eventually(lambda: expect(certificate("MOVED"), moved.der, "the certificate"))


@test("tls: a store cannot be changed without a listener's prefix, or for all brokers")
def _():
    admin, key = shared.node().admin(), "ssl.keystore.location"
    expect(admin.set_broker_configs({key: keys.broker().pkcs12}).error_code, INVALID_REQUEST, "without a prefix")
    expect(
        admin.set_broker_configs({f"listener.name.tls.{key}": keys.broker().pkcs12}, "").error_code,
        INVALID_REQUEST,
        "for all",
    )


@test("tls: without the right, nothing is told about a file (CVE-2026-112375)")
def _():
    nobody, key = shared.node().user("nobody"), "listener.name.tls.ssl.keystore.location"
    for path in (keys.authority(), keys.DIRECTORY / "missing"):
        answer = nobody.set_broker_configs({key: path})
        assert answer.error_code == 31 and str(path) not in (answer.error_message or ""), f"{path}: {answer}"
