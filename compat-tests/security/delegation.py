"""Delegation tokens: who gets, sees, renews and ends one, and logins with them."""

import hmac
import time
from types import SimpleNamespace

import acl
import keys
import shared
from acl import Acl, Operation, Resource
from connection import Connection, principals
from plan import test
from runner import eventually, expect

DAY_MS = 86_400_000
NOT_FOUND, NOT_OWNER, NOT_ALLOWED, REFUSED, EXPIRED = 62, 63, 64, 65, 66


def user(name: str) -> Connection:
    return shared.node().user(name)


def visible(connection: Connection, owners: list[dict] | None = None) -> list[str]:
    return [token.token_id for token in connection.call("DescribeDelegationToken", 3, owners=owners).tokens]


def new_token(requester: str, **options) -> SimpleNamespace:
    token = user(requester).create_token(**options)
    expect(token.error_code, 0, "CreateDelegationToken")
    wait_for_expiry(token, token.expiry_timestamp_ms)
    return token


def wait_for_expiry(token: SimpleNamespace, expiry_ms: int | None) -> None:
    """Kafka judges the next request by what it has applied, which may be less than it has acknowledged."""

    def check() -> None:
        tokens = user("admin").call("DescribeDelegationToken", 3, owners=None).tokens
        expect({one.token_id: one.expiry_timestamp for one in tokens}.get(token.token_id), expiry_ms, "the expiry")

    eventually(check)


def login(token: SimpleNamespace, code: int = 0, mechanism: str = "SCRAM-SHA-256") -> Connection:
    expect((connection := shared.node().connect()).token_login(token, mechanism).error_code, code, "the token's login")
    return connection


def renew(connection: Connection, token: SimpleNamespace, period_ms: int = -1) -> SimpleNamespace:
    return connection.call("RenewDelegationToken", 2, hmac=token.hmac, renew_period_ms=period_ms)


def expire(connection: Connection, token: SimpleNamespace, period_ms: int = -1) -> SimpleNamespace:
    return connection.call("ExpireDelegationToken", 2, hmac=token.hmac, expiry_time_period_ms=period_ms)


@test("tokens: the HMAC and the times of a new one")
def _():
    token = new_token("timed")
    expect(token.hmac, hmac.digest(shared.TOKEN_KEY.encode(), token.token_id.encode(), "sha512"), "the HMAC")
    spans = [time - token.issue_timestamp_ms for time in (token.expiry_timestamp_ms, token.max_timestamp_ms)]
    expect(spans, [DAY_MS, 7 * DAY_MS], "the times")
    expect(renew(user("timed"), token, 30 * DAY_MS).error_code, 0, "the renewal")
    short = new_token("timed", lifetime_ms=3_600_000)
    expect(renew(user("timed"), short).expiry_timestamp_ms, short.issue_timestamp_ms + 3_600_000, "the latest expiry")


@test("tokens: a login has the owner's rights, and only with the HMAC")
def _():
    (admin := user("admin")).create_topic("delegated")
    acl.create(admin, Acl("User:owner", Operation.READ, "delegated"))
    token = new_token("admin", owner="owner")
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        connection = eventually(lambda: login(token, 0, mechanism))
        expect((connection.fetch_code("delegated"), connection.produce("delegated").code), (0, 29), "Fetch and Produce")
    login(SimpleNamespace(token_id=token.token_id, hmac=bytes(64)), 58)
    expect(
        shared.node().connect().scram("SCRAM-SHA-256", "alice", extension=",tokenauth=true").error_code,
        58,
        "a user as a token",
    )


@test("tokens: none is handled over a token's login, or without a login")
def _():
    token = new_token("chained")
    for connection in (
        eventually(lambda: login(token)),
        shared.node().connect("OPEN"),
        shared.node().connect("TLS", keys.trust()),
    ):
        answers = [connection.create_token(), renew(connection, token), expire(connection, token)]
        answers.append(connection.call("DescribeDelegationToken", 3, owners=None))
        expect([answer.error_code for answer in answers], [NOT_ALLOWED] * 4, "the codes")


@test("tokens: one for another user needs the right")
def _():
    acl.create(user("admin"), Acl("User:agent", Operation.CREATE_TOKENS, "User:client", Resource.USER))
    expect(user("agent").create_token("admin").error_code, REFUSED, "without the right")
    token = new_token("agent", owner="client")
    expect((token.principal_name, token.token_requester_principal_name), ("client", "agent"), "owner and requester")


@test("tokens: a principal of another type is another owner (CVE-2026-118952)")
def _():
    owner = {"owner_principal_type": "Group", "owner_principal_name": "namesake"}
    expect(user("namesake").call("CreateDelegationToken", 3, **owner).error_code, REFUSED, "a token for the group")
    token = user("admin").call("CreateDelegationToken", 3, **owner)
    wait_for_expiry(token, token.expiry_timestamp_ms)
    expect(visible(user("namesake")), [], "what the user sees")
    expect(renew(user("namesake"), token).error_code, NOT_OWNER, "the user's renewal")


@test("tokens: only the owner and the renewers renew and end one")
def _():
    token = new_token("lender", renewers=("renewer",))
    names = ("lender", "renewer", "nobody", "admin")
    expect([renew(user(name), token).error_code for name in names], [0, 0, NOT_OWNER, NOT_OWNER], "the renewals")
    expect(
        [expire(user(name), token).error_code for name in ("nobody", "admin", "renewer")],
        [NOT_OWNER, NOT_OWNER, 0],
        "the ends",
    )
    wait_for_expiry(token, None)
    expect(renew(user("lender"), token).error_code, NOT_FOUND, "the renewal of an ended token")
    eventually(lambda: login(token, 58))


@test("tokens: an expired one is not renewed and gives no session")
def _():
    token = new_token("hasty")
    eventually(lambda: login(token))
    wait_for_expiry(token, expire(user("hasty"), token, 1).expiry_timestamp_ms)
    time.sleep(0.05)
    expect(renew(user("hasty"), token).error_code, EXPIRED, "the renewal")

    def is_useless() -> None:
        if (connection := shared.node().connect()).token_login(token).error_code == 0:
            connection.send("Metadata", 12, topics=[])
            connection.socket.settimeout(1)
        connection.expect_closed()

    eventually(is_useless)


@test("tokens: others see one only with a right")
def _():
    token = new_token("shown", renewers=("keeper",))
    on_token = Acl("User:on-token", Operation.DESCRIBE, token.token_id, Resource.DELEGATION_TOKEN)
    acl.create(user("admin"), on_token, Acl("User:on-user", Operation.DESCRIBE_TOKENS, "User:shown", Resource.USER))
    for name in ("shown", "keeper", "on-token", "on-user"):
        expect(visible(user(name)), [token.token_id], f"what {name} sees")
    expect(visible(user("outsider"), principals("shown")), [], "what an outsider sees")
    expect(visible(user("shown"), []), [], "the tokens of no owner")
