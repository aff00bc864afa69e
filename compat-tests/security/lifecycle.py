"""Settings with which a node must not start, what survives a kill, and secrets that must not show."""

import urllib.request

import acl
import keys
import shared
from acl import Acl, Operation
from connection import SECRET, base64_text, password_of
from plan import LAST_TESTS, test
from runner import PATIENCE_SECONDS, eventually, expect, only_on_ottla
from server import AUTHORIZER, MECHANISMS, PLAIN_MODULE, SCRAM_MODULE, Node, jaas

JWKS = "listener.name.jwks.sasl.oauthbearer."
APP = "listener.name.app."
# What is wrong, the settings, and a word of the complaint.
REFUSED_BY_BOTH = [
    ("a key set without an audience", {f"{JWKS}expected.audience": None}, "audience"),
    ("a key set without an issuer", {f"{JWKS}expected.issuer": None}, "issuer"),
    ("a validator without a key set", {f"{JWKS}jwks.endpoint.url": None}, "jwks.endpoint.url"),
    ("a key set that is not allowed (CVE-2025-27817)", {f"{JWKS}jwks.endpoint.url": "file:///missing"}, "allowed.urls"),
    (
        "a login module without a prefix",
        {f"{APP}plain.sasl.jaas.config": None, "sasl.jaas.config": jaas("PLAIN")},
        "jaas",
    ),
    ("a login module that is not closed", {f"{APP}plain.sasl.jaas.config": jaas("PLAIN")[:-1]}, "jaas"),
    (
        "an unknown login module (CVE-2025-27819)",
        {f"{APP}plain.sasl.jaas.config": "example.Module required;"},
        "example.Module",
    ),
    ("a wrong password of the store", {f"{APP}ssl.keystore.password": f"wrong-{SECRET}"}, "password"),
    ("a super user without a type", {"super.users": "admin"}, "admin"),
]
CLASS_KEYS = [
    "principal.builder.class",
    "ssl.engine.factory.class",
    "client.quota.callback.class",
    "authorizer.class.name",
]
CLASS_KEYS += [f"{APP}plain.sasl.server.callback.handler.class"]
REFUSED_BY_OTTLA = [
    (f"a class in {key}", {key: "example.Plugin"}, key.removeprefix(f"{APP}plain.")) for key in CLASS_KEYS
]
REFUSED_BY_OTTLA += [("Kerberos", {f"{APP}sasl.enabled.mechanisms": "PLAIN,GSSAPI"}, "sasl.enabled.mechanisms")]


def add_refusal(number: int, what: str, settings: dict, word: str):
    @test(f"start: refused with {what}")
    def check() -> None:
        with Node(f"refused-{number}", AUTHORIZER) as node:
            node.listen("APP", "SASL_SSL", ("PLAIN",), shared.key_store(keys.broker().pkcs12))
            shared.listen_for_signed_tokens(node)
            node.settings |= settings
            node.launch()
            expect(node.becomes_ready(), False, "the start")
            assert node.process.wait(PATIENCE_SECONDS) > 0, f"the exit code is {node.process.returncode}"
            assert word.lower() in node.output().lower(), f"`{word}` is not in the complaint: {node.output()[-600:]}"
            assert SECRET not in node.output(), "the complaint has a secret"

    return check


for number, row in enumerate(REFUSED_BY_BOTH):
    add_refusal(number, *row)
for number, row in enumerate(REFUSED_BY_OTTLA, len(REFUSED_BY_BOTH)):
    only_on_ottla(add_refusal(number, *row))


@test("start: a login file, SCRAM between the roles, and everything allowed that no ACL covers")
def _():
    own = f'username="admin" password="{password_of("admin")}"'
    scram = {f"sasl.mechanism.{link}.protocol": "SCRAM-SHA-512" for link in ("inter.broker", "controller")}
    with Node("lenient", AUTHORIZER | scram | {"allow.everyone.if.no.acl.found": "true"}) as node:
        (login_file := node.directory / "login.conf").write_text(
            f"// The broker.\nKafkaServer {{\n  {SCRAM_MODULE} required\n    {own};\n}};\n"
            f"app.KafkaServer {{ /* Users. */ {PLAIN_MODULE} required "
            f'user_y="{SECRET}" user_z="a \\"b\\"; {SECRET}"; }};\n'
        )
        node.java_properties["java.security.auth.login.config"] = login_file
        node.format_options = [f"--add-scram=SCRAM-SHA-512=[name=admin,password={password_of('admin')}]"]
        for name, mechanism in {"INTERNAL": "SCRAM-SHA-512", "CONTROLLER": "SCRAM-SHA-512", "APP": "PLAIN"}.items():
            node.listen(name, "SASL_PLAINTEXT", (), {"sasl.enabled.mechanisms": mechanism})
        node.settings["sasl.enabled.mechanisms"] = "SCRAM-SHA-512"
        y, z = node.start().connect("APP"), node.connect("APP")
        expect([y.plain("y", SECRET).error_code, z.plain("z", f'a "b"; {SECRET}').error_code], [0, 0], "the logins")
        for topic in ("covered", "free"):
            y.create_topic(topic)
        acl.create(y, Acl("User:z", Operation.READ, "covered"))
        expect([y.fetch_code("covered"), y.fetch_code("free"), z.fetch_code("covered")], [29, 0, 0], "Fetch")
        expect(y.create_token().error_code, 61, "a token without a secret key")


@test("kill: ACLs, SCRAM users, tokens and quotas are kept, and so are their removals")
def _():
    with Node("killed", AUTHORIZER | {"delegation.token.secret.key": shared.TOKEN_KEY}) as node:
        node.listen("SASL", "SASL_PLAINTEXT", MECHANISMS)
        (admin := node.start().admin()).create_topic("kept")
        # Each user has its own mechanism, because Kafka can lose the other when it replays the removal.
        tokens, mechanisms = {}, {"kept": "SCRAM-SHA-512", "removed": "SCRAM-SHA-256"}
        for name, mechanism in mechanisms.items():
            acl.create(admin, Acl(f"User:{name}", Operation.ALL, "kept"))
            admin.set_scram(name, mechanism)
            admin.set_quota({"user": name}, "producer_byte_rate", 1000)
            tokens[name] = node.user(name).create_token()
        acl.delete(admin, Acl("User:removed", Operation.ALL, "kept"))
        admin.call("AlterUserScramCredentials", 0, deletions=[{"name": "removed", "mechanism": 1}])
        admin.set_quota({"user": "removed"}, "producer_byte_rate", None)
        end = {"hmac": tokens["removed"].hmac, "expiry_time_period_ms": -1}
        eventually(
            lambda: expect(node.user("removed").call("ExpireDelegationToken", 2, **end).error_code, 0, "the end")
        )
        # The second round starts from what an orderly shutdown has written.
        for end_process in (node.kill, node.stop):
            end_process()
            node.start()
            expect(node.user("removed").fetch_code("kept"), 29, "the first request of a user without rights")
            eventually(lambda: expect(node.user("kept").fetch_code("kept"), 0, "the kept ACL"))
            expect([node.connect().scram(mechanisms[name], name).error_code for name in tokens], [0, 58], "SCRAM")
            expect([node.connect().token_login(token).error_code for token in tokens.values()], [0, 58], "the tokens")
            delays = [node.user(name).produce("kept", 60_000).throttle_time_ms for name in tokens]
            assert delays[0] > 0 == delays[1], f"the delays are {delays}"
        expect_no_secret("the log", node.log.read_text(), list(tokens.values()))


def expect_no_secret(where: str, text: str, tokens: list) -> None:
    key_line = keys.broker().key.read_text().splitlines()[2]
    secrets = [SECRET, key_line, *(form for token in tokens for form in (base64_text(token.hmac), token.hmac.hex()))]
    leaks = [line[:300] for line in text.splitlines() if any(secret in line for secret in secrets)]
    assert not leaks, f"a secret is in {where}: {leaks[0]}"


def shared_tokens() -> list:
    return shared.node().admin().call("DescribeDelegationToken", 3, owners=None).tokens


@test("secrets: settings are described without them", LAST_TESTS)
def _():
    admin, dynamic = shared.node().admin(), "listener.name.jks.ssl.key.password"
    expect(admin.set_broker_configs({dynamic: shared.KEY_PASSWORD}).error_code, 0, "a dynamic password")
    resources = [{"resource_type": 4, "resource_name": name, "configuration_keys": None} for name in ("1", "")]

    def describe(connection) -> dict:
        answer = connection.call("DescribeConfigs", 4, resources=resources, include_synonyms=True)
        expect_no_secret("DescribeConfigs", str(answer).replace("namespace(", "\n"), [])
        return {config.name: config for result in answer.results for config in result.configs}

    eventually(lambda: expect(describe(admin)[dynamic].config_source, 2, "the source of the dynamic password"))
    describe(shared.node().user("admin", "CONTROLLER"))
    configs = describe(admin)
    hidden = [dynamic, "delegation.token.secret.key", "listener.name.inline.ssl.keystore.key"]
    for name in [*hidden, "listener.name.tls.ssl.keystore.password", "listener.name.sasl.plain.sasl.jaas.config"]:
        expect((configs[name].value, configs[name].is_sensitive), (None, True), name)
    expect(configs["listener.name.tls.ssl.client.auth"].value, "requested", "a listener's plain setting")


@test("secrets: the log has none", LAST_TESTS)
def check_log() -> None:
    expect_no_secret("the log", shared.node().log.read_text(), shared_tokens())


@test("secrets: the metrics have none, and need no login", LAST_TESTS)
@only_on_ottla
def _():
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for path in ("health", "metrics"):
        with direct.open(f"http://{shared.node().ready_line()['http']}/{path}", timeout=PATIENCE_SECONDS) as page:
            expect_no_secret(path, page.read().decode(), shared_tokens())
