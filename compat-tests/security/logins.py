"""The states of a SASL connection, each mechanism, and sessions that expire."""

import time

import keys
import shared
from connection import Connection, claims, password_of, unsigned_token
from plan import test
from recorded import expect_like_kafka
from runner import IS_KAFKA, eventually, expect
from server import MECHANISMS

UNSUPPORTED_MECHANISM, ILLEGAL_STATE, FAILED = 33, 34, 58
INVALID_TOKEN = b'"status":"invalid_token"'


def connect(listener: str = "SASL") -> Connection:
    return shared.node().connect(listener)


def expect_refused(connection: Connection, answer) -> None:
    expect(answer.error_code, FAILED, "the login")
    connection.expect_closed()


@test("login: Metadata as the first request closes without a byte")
def _():
    (connection := connect()).send("Metadata", 12, topics=[])
    connection.expect_closed()


@test("login: a token before the handshake closes without a byte")
def _():
    (connection := connect()).send("SaslAuthenticate", 2, auth_bytes=f"\0admin\0{password_of('admin')}".encode())
    connection.expect_closed()


@test("login: an unknown, misspelt or disabled mechanism gets the list of the enabled ones")
def _():
    for name in ("FOO", "plain", "GSSAPI"):
        answer = (connection := connect()).call("SaslHandshake", 1, mechanism=name)
        expect((answer.error_code, sorted(answer.mechanisms)), (UNSUPPORTED_MECHANISM, sorted(MECHANISMS)), name)
        connection.expect_closed()


@test("login: ApiVersions is answered once before the handshake")
def _():
    expect((connection := connect()).call("ApiVersions", 0).error_code, 0, "the first")
    connection.send("ApiVersions", 0)
    connection.expect_closed()


@test("login: ApiVersions of a future version may be asked again")
def _():
    (connection := connect()).send_frame(bytes.fromhex("0012 0063 00000001 0000 00"))
    expect(connection.read_frame()[4:6], bytes([0, 35]), "the error code")
    expect(connection.call("ApiVersions", 0).error_code, 0, "version 0")
    expect(connection.plain("alice").error_code, 0, "the login")


@test("login: another request after the handshake gets its error and closes")
def _():
    expect((connection := connect().handshake("PLAIN")).call("ApiVersions", 0).error_code, ILLEGAL_STATE, "ApiVersions")
    connection.expect_closed()
    answer = (connection := connect().handshake("PLAIN")).call("Metadata", 12, topics=None)
    expect((answer.brokers, answer.topics), ([], []), "Metadata")
    connection.expect_closed()


@test("login: a wrong password is refused after the delay")
def _():
    connection, began = connect().handshake("PLAIN"), time.monotonic()
    expect_refused(connection, connection.authenticate("\0admin\0guess"))
    assert time.monotonic() - began >= 0.099, "the refusal came before the delay was over"


@test("login: the messages of PLAIN")
def _():
    secret = password_of("admin")
    messages = {
        "its own authorization id": f"admin\0admin\0{secret}",
        "another's authorization id": f"bob\0admin\0{secret}",
        "a wrong password": f"\0admin\0{secret}x",
        "the start of the password": f"\0admin\0{secret[:-1]}",
        "another's password": f"\0alice\0{secret}",
        "an unknown user": f"\0nobody\0{secret}",
        "no user": f"\0\0{secret}",
        "no password": "\0admin\0",
        "two parts": f"admin\0{secret}",
        "four parts": f"\0admin\0{secret}\0more",
    }
    answers = {name: connect().handshake("PLAIN").authenticate(message) for name, message in messages.items()}
    expect([answer.error_code for answer in answers.values()], [0] + [FAILED] * 9, "the codes")
    expect_like_kafka("PLAIN", {name: answer.error_message or "" for name, answer in answers.items()})


@test("login: raw tokens after a handshake of version 0")
def _():
    (connection := connect().handshake("PLAIN", 0)).send_frame(f"\0alice\0{password_of('alice')}".encode())
    expect(connection.read_frame(), b"", "the answer to the right password")
    connection.expect_served()
    (connection := connect().handshake("PLAIN", 0)).send_frame(b"\0alice\0guess")
    connection.expect_closed()


@test("login: a handshake where none is due is refused, and the connection goes on")
def _():
    (logged_in := connect()).plain("alice")
    for connection in (logged_in, connect("OPEN")):
        expect(connection.call("SaslHandshake", 1, mechanism="PLAIN").error_code, ILLEGAL_STATE, "SaslHandshake")
        expect(
            connection.authenticate(f"\0admin\0{password_of('admin')}").error_code, ILLEGAL_STATE, "SaslAuthenticate"
        )
        connection.expect_served()
    expect(logged_in.principal(), "User:alice", "the principal")


@test("login: a frame above the limit closes before its bytes have come (CVE-2022-34917)")
def _():
    for size in (600_000, 2**31 - 1, 2**32 - 1):
        for connection in (connect(), connect().handshake("PLAIN"), connect().handshake("PLAIN", 0)):
            connection.socket.sendall(size.to_bytes(4, "big"))
            connection.expect_closed()


@test("login: SCRAM users from the formatting of the directory")
def _():
    for mechanism in MECHANISMS[1:3]:
        expect((connection := connect()).scram(mechanism, "alice").error_code, 0, mechanism)
        expect(connection.principal(), "User:alice", "the principal")


@test("login: SCRAM refuses an unknown user in the first round, and a wrong password in the second")
def _():
    unknown, wrong = connect().scram("SCRAM-SHA-512", "nobody"), connect().scram("SCRAM-SHA-512", "alice", "guess")
    expect([(one.error_code, one.round) for one in (unknown, wrong)], [(FAILED, 1), (FAILED, 2)], "codes and rounds")
    expect_like_kafka("SCRAM", {"an unknown user": unknown.error_message, "a wrong password": wrong.error_message})


@test("login: SCRAM refuses a changed nonce (CVE-2024-56128)")
def _():
    expect_refused(connection := connect(), connection.scram("SCRAM-SHA-256", "alice", doubles_nonce=True))


@test("login: SCRAM refuses channel binding, another's authorization id and nonsense")
def _():
    for message in (
        "y,,n=alice,r=abc",
        "p=tls-unique,,n=alice,r=abc",
        "n,a=admin,n=alice,r=abc",
        "n,,n=al=ice,r=abc",
        "",
    ):
        expect_refused(connection := connect().handshake("SCRAM-SHA-256"), connection.authenticate(message))


@test("login: a SCRAM user is added, changed and removed")
def _():
    admin, user, mechanism = shared.node().admin(), "sam, the=second", "SCRAM-SHA-256"

    def login(password: str, code: int) -> Connection:
        expect((connection := connect()).scram(mechanism, user, password_of(password)).error_code, code, password)
        return connection

    admin.set_scram(user, mechanism, password_of("old"))
    first = eventually(lambda: login("old", 0))
    expect(connect().scram("SCRAM-SHA-512", user, password_of("old")).error_code, FAILED, "the other mechanism")
    admin.set_scram(user, mechanism, password_of("new"))
    eventually(lambda: login("new", 0))
    login("old", FAILED)
    expect(first.principal(), f"User:{user}", "the principal")
    admin.call("AlterUserScramCredentials", 0, deletions=[{"name": user, "mechanism": 1}])
    eventually(lambda: login("new", FAILED))
    if IS_KAFKA:
        expect(first.principal(), f"User:{user}", "the principal")
    else:
        first.expect_closed()


def expect_invalid_token(listener: str, name: str, token: str) -> None:
    answer = (connection := connect(listener)).bearer(token)
    assert answer.error_code == 0 and INVALID_TOKEN in answer.auth_bytes.replace(b" ", b""), f"{name}: {answer}"
    expect_refused(connection, connection.authenticate("\x01"))


@test("login: an expired token gets a status, and then the refusal")
def _():
    expect_invalid_token("SASL", "expired", unsigned_token(claims("alice", -3600)))


@test("login: a refused token does not log in by going on")
def _():
    (connection := connect()).bearer(unsigned_token(claims("admin", -3600)))
    expect(connection.call("Metadata", 12, topics=None).brokers, [], "the brokers")
    connection.expect_closed()


@test("login: a signed token is checked against the issuer's keys")
def _():
    for audience in ("kafka", ["elsewhere", "kafka"]):
        answer = (connection := connect("JWKS")).bearer(
            keys.signed_token(claims("jo") | shared.ISSUER | {"aud": audience})
        )
        expect((answer.error_code, answer.auth_bytes), (0, b""), "the login")
        expect(connection.principal(), "User:jo", "the principal")


@test("login: forged, foreign, incomplete and unsigned tokens are refused where keys are set")
def _():
    valid = claims("admin") | shared.ISSUER
    header, _, signature = keys.signed_token(valid | {"sub": "jo"}).split(".")
    tokens = {
        "unsigned": unsigned_token(valid),
        "another key": keys.signed_token(valid, "forger"),
        "another's signature": ".".join([header, unsigned_token(valid).split(".")[1], signature]),
        "expired": keys.signed_token(valid | claims("admin", -3600)),
        "another audience": keys.signed_token(valid | {"aud": "elsewhere"}),
        "another issuer": keys.signed_token(valid | {"iss": "https://other.example"}),
    }
    for name in valid:
        tokens[f"no {name}"] = keys.signed_token({key: value for key, value in valid.items() if key != name})
    for name, token in tokens.items():
        expect_invalid_token("JWKS", name, token)


@test("session: after its lifetime a request closes, but a new login is accepted")
def _():
    late, renewed, raw = connect("BRIEF"), connect("BRIEF"), connect("BRIEF").handshake("PLAIN", 0)
    expect([one.plain("alice").session_lifetime_ms for one in (late, renewed)], [shared.SESSION_MS] * 2, "the lifetime")
    # KAFKA-9241: a client that knows nothing of lifetimes is not exempt.
    raw.send_frame(f"\0alice\0{password_of('alice')}".encode())
    raw.read_frame()
    time.sleep(shared.SESSION_MS / 1000 + 0.2)
    for connection in (late, raw):
        connection.send("Metadata", 12, topics=[])
        connection.expect_closed()
    began = time.monotonic()
    expect(renewed.plain("alice").error_code, 0, "the second login")
    try:
        renewed.expect_served()
    except ConnectionError:
        assert time.monotonic() - began > shared.SESSION_MS / 1000, "the new session ended early"


@test("session: it has no end without a setting, and ends with its token")
def _():
    expect(connect("BRIEF").scram("SCRAM-SHA-256", "alice").session_lifetime_ms, 0, "the lifetime of SCRAM")
    lifetime = connect("BRIEF").bearer(unsigned_token(claims("alice", 3600))).session_lifetime_ms
    assert 0 < lifetime <= 3_600_000, f"the lifetime of a token of an hour is {lifetime} ms"


@test("session: a token that has expired within the allowed skew gives no session (KAFKA-13848)")
def _():
    answer = (connection := connect("JWKS")).bearer(keys.signed_token(claims("jo", -2) | shared.ISSUER))
    if not answer.auth_bytes:
        connection.send("Metadata", 12, topics=[])
        connection.expect_closed()


@test("session: a new login as another user, or with a wrong password, closes")
def _():
    for user, password in (("bob", ""), ("alice", "guess")):
        (connection := connect("BRIEF")).plain("alice")
        expect_refused(connection, connection.plain(user, password))
