"""Single decisions of the authorizer, and the APIs that manage ACLs. `table` has every API under every kind of ACL."""

import os

import acl
import shared
from acl import ANY, DENY, LITERAL, MATCH, PREFIXED, Acl, Operation, Resource
from codec import batch
from connection import Connection
from plan import test
from recorded import expect_like_kafka
from runner import eventually, expect

TOPIC_REFUSED, CLUSTER_REFUSED = 29, 31


def given(topic: str, *acls: Acl) -> bytes:
    topic_id = (admin := shared.node().admin()).create_topic(topic)
    if acls:
        acl.create(admin, *acls)
    return topic_id


def user(name: str) -> Connection:
    return shared.node().user(name)


@test("rights: without any, topics cannot be listed or told from missing ones")
def _():
    given("secret")
    listed = user("nobody").call("Metadata", 12, topics=None).topics
    expect([topic.name for topic in listed if topic.name != "public"], [], "the topics")
    for name in ("secret", "ghost"):
        topic = user("nobody").describe_topic(name)
        expect((topic.error_code, topic.topic_id, topic.partitions), (TOPIC_REFUSED, bytes(16), []), name)


@test("rights: a topic's id opens nothing")
def _():
    topic_id, nobody = given("by-id", Acl("User:viewer", Operation.DESCRIBE, "by-id")), user("nobody")
    expect([nobody.produce(one).code for one in (topic_id, os.urandom(16))], [TOPIC_REFUSED, 100], "Produce")
    for connection, name in ((nobody, None), (user("viewer"), "by-id")):
        (answer,) = connection.call("DeleteTopics", 6, topics=[{"topic_id": topic_id}], timeout_ms=60_000).responses
        expect((answer.error_code, answer.name), (TOPIC_REFUSED, name), "DeleteTopics")


@test("rights: SCRAM users are not described without the right")
def _():
    for users in ([{"name": "alice"}], [{"name": "sam"}]):
        answer = user("nobody").call("DescribeUserScramCredentials", 0, users=users)
        expect(
            (answer.error_code, [one.credential_infos for one in answer.results]), (CLUSTER_REFUSED, [[]]), "the answer"
        )


@test("rights: a denial covers only its operation")
def _():
    given(
        "blind",
        Acl("User:blind", Operation.READ, "blind"),
        Acl("User:blind", Operation.DESCRIBE, "blind", permission=DENY),
    )
    expect(
        (user("blind").describe_topic("blind").error_code, user("blind").fetch_code("blind")),
        (TOPIC_REFUSED, 0),
        "codes",
    )


@test("rights: a denial of any prefix beats a literal grant (KAFKA-14265)")
def _():
    denial = Acl("User:prefixed", Operation.READ, "s", pattern=PREFIXED, permission=DENY)
    between = [Acl("User:other", Operation.READ, name, pattern=PREFIXED) for name in ("sa", "sec", "sel", "sellers")]
    given("seller", Acl("User:prefixed", Operation.READ, "seller"), *between, denial)
    expect((reader := user("prefixed")).fetch_code("seller"), TOPIC_REFUSED, "with the denial")
    acl.delete(shared.node().admin(), denial)
    expect(reader.fetch_code("seller"), 0, "without it, on the same connection")


@test("rights: a host is the text of an address")
def _():
    hosts = {"by-name": "localhost", "by-address": "127.0.0.1", "elsewhere": "127.0.0.2"}
    given("hosts", *(Acl(f"User:{name}", Operation.ALL, "hosts", host=host) for name, host in hosts.items()))
    expect([user(name).fetch_code("hosts") for name in hosts], [TOPIC_REFUSED, 0, TOPIC_REFUSED], "Fetch")
    # The controller judges this request, and must see the client's address and not the broker's.
    grow = {"topics": [{"name": "hosts", "count": 2, "assignments": None}], "validate_only": True, "timeout_ms": 60_000}
    far = [shared.node().user(name, source="127.0.0.2").call("CreatePartitions", 3, **grow) for name in hosts]
    expect([answer.results[0].error_code for answer in far], [TOPIC_REFUSED, TOPIC_REFUSED, 0], "CreatePartitions")


@test("rights: a super user cannot be denied")
def _():
    given("super", Acl("User:admin", Operation.ALL, "*", permission=DENY))
    expect(user("admin").fetch_code("super"), 0, "Fetch")
    expect(user("Admin").fetch_code("super"), TOPIC_REFUSED, "Fetch by a name in another case")


@test("rights: User:* covers everybody, also on a listener without logins")
def _():
    given(
        "public", Acl("User:*", Operation.READ, "public"), Acl("User:banned", Operation.READ, "public", permission=DENY)
    )
    readers = user("anybody"), shared.node().connect("OPEN"), user("banned")
    expect([reader.fetch_code("public") for reader in readers], [0, 0, TOPIC_REFUSED], "Fetch")
    expect(shared.node().connect("OPEN").produce("public").code, TOPIC_REFUSED, "Produce")


@test("rights: a topic is created automatically only with CREATE")
def _():
    given(
        "made",
        Acl("User:maker", Operation.WRITE, "made-", pattern=PREFIXED),
        Acl("User:maker", Operation.CREATE, "made-yes"),
    )
    expect(user("maker").describe_topic("made-no", creates=True).error_code, TOPIC_REFUSED, "without CREATE")
    # Ottla has the topic in the first answer (D2 in ARCHITECTURE.md).
    assert user("maker").describe_topic("made-yes", creates=True).error_code in (0, 3), "refused with CREATE"
    eventually(lambda: expect(user("maker").describe_topic("made-yes").error_code, 0, "with CREATE"))
    expect(user("admin").describe_topic("made-no").error_code, 3, "the refused topic")


@test("rights: one refused topic keeps all out of a transaction")
def _():
    given("txn-no")
    given(
        "txn-yes",
        Acl("User:txn", Operation.WRITE, "txn-yes"),
        Acl("User:txn", Operation.WRITE, "txn", Resource.TRANSACTIONAL_ID),
    )
    topics = [{"name": name, "partitions": [0]} for name in ("txn-yes", "txn-no")]
    answer = user("txn").call("AddPartitionsToTxn", 3, v3_and_below_transactional_id="txn", v3_and_below_topics=topics)
    codes = {one.name: one.results_by_partition[0].partition_error_code for one in answer.results_by_topic_v3_and_below}
    expect(codes, {"txn-yes": 55, "txn-no": TOPIC_REFUSED}, "the codes")


@test("rights: a transactional batch is refused without a transactional id (CVE-2018-17196)")
def _():
    given("sly", Acl("User:sly", Operation.WRITE, "sly"))
    topics = [{"name": "sly", "partition_data": [{"records": batch(1, is_transactional=True)}]}]
    answer = user("sly").call("Produce", 12, acks=1, timeout_ms=60_000, topic_data=topics)
    expect(answer.responses[0].partition_responses[0].error_code, 53, "Produce")


@test("rights: a fetch session ends its records with the right")
def _():
    given("session", grant := Acl("User:session", Operation.READ, "session"))
    topics = [{"topic": "session", "partitions": [{"partition_max_bytes": 1000}]}]
    first = (reader := user("session")).call("Fetch", 12, session_epoch=0, topics=topics)
    assert first.session_id and first.responses[0].partitions[0].records, f"no session with records: {first}"
    acl.delete(shared.node().admin(), grant)
    (partition,) = reader.call("Fetch", 12, session_id=first.session_id, session_epoch=1).responses[0].partitions
    expect((partition.error_code, partition.records or b""), (TOPIC_REFUSED, b""), "the next fetch")


@test("rights: a pattern subscribes only to what may be described")
def _():
    given("pattern-no")
    group = Acl("User:pattern", Operation.READ, "pattern", Resource.GROUP)
    allowed = given("pattern-yes", Acl("User:pattern", Operation.READ, "pattern-yes"), group)
    member = user("pattern")
    join = {
        "group_id": "pattern",
        "member_id": "m",
        "rebalance_timeout_ms": 60_000,
        "subscribed_topic_regex": "pattern-.*",
    }

    def assigned() -> list[bytes]:
        member.call("FindCoordinator", 3, key="pattern")
        answer = member.call("ConsumerGroupHeartbeat", 1, **join, topic_partitions=[])
        assert answer.assignment and answer.assignment.topic_partitions, f"nothing is assigned: {answer}"
        return [topic.topic_id for topic in answer.assignment.topic_partitions]

    expect(eventually(assigned), [allowed], "the assigned topics")


@test("acls: invalid ones are refused one by one")
def _():
    valid, admin = Acl("User:invalid", Operation.READ, "invalid"), shared.node().admin()
    changes = {
        "valid": {},
        "no type of principal": {"principal": "zed"},
        "no principal": {"principal": ""},
        "no name": {"name": ""},
        "no host": {"host": ""},
        "a network": {"host": "192.0.2.0/24"},
        "an invalid network": {"host": "192.0.2.0/33"},
        "another cluster": {"resource": Resource.CLUSTER},
        "any resource": {"resource": ANY},
        "any pattern": {"pattern": ANY},
        "a matching pattern": {"pattern": MATCH},
        "any operation": {"operation": ANY},
        "any permission": {"permission": ANY},
        "an odd operation": {"operation": Operation.CREATE_TOKENS},
        "an invalid topic": {"name": "in valid"},
    }
    answers = {}
    for name, change in changes.items():
        results = admin.call("CreateAcls", 3, creations=[valid._replace(**change).creation(), valid.creation()]).results
        # What is wrong with a network is said in the words of a Java library.
        messages = [(one.error_message or "").partition("': ")[0] for one in results]
        answers[name] = ", ".join(f"{one.error_code} {message}".strip() for one, message in zip(results, messages))
    expect_like_kafka("CreateAcls", answers)
    eventually(lambda: expect(acl.described(admin, valid), {valid}, "the valid ACL"))
    acl.delete(admin, valid)


@test("acls: an unknown value closes the connection")
def _():
    for field in ("resource", "pattern", "operation", "permission"):
        odd = Acl("User:unknown", Operation.READ, "unknown")._replace(**{field: 0})
        bodies = {
            "CreateAcls": {"creations": [odd.creation()]},
            "DeleteAcls": {"filters": [odd.filter()]},
            "DescribeAcls": odd.filter(),
        }
        for api, body in bodies.items():
            (admin := shared.node().admin()).send(api, 3, **body)
            admin.expect_closed()


@test("acls: filters describe and delete what they match")
def _():
    admin, base = shared.node().admin(), Acl("User:filtered", Operation.READ, "filter-a")
    changes = [{}, {"name": "*"}, {"name": "filter-b"}, {"pattern": PREFIXED}, {"name": "filter", "pattern": PREFIXED}]
    changes += [{"resource": Resource.GROUP}, {"operation": Operation.ALL}, {"permission": DENY}, {"host": "127.0.0.1"}]
    acls = [base._replace(**change) for change in changes]
    acl.create(admin, *acls)
    everything = Acl(base.principal, ANY, None, ANY, ANY, ANY, None)
    filters = [{}, {"resource": Resource.GROUP}, {"operation": Operation.READ}, {"operation": Operation.ALL}]
    filters += [{"permission": DENY}, {"host": "*"}, {"host": "127.0.0.1"}, {"principal": "User:*", "name": "filter-a"}]
    for name in (None, "filter-a", "filter-abc", "*", ""):
        filters += [{"name": name, "pattern": pattern} for pattern in (ANY, MATCH, LITERAL, PREFIXED)]
    answers = {}
    for change in filters:
        found = acl.described(admin, everything._replace(**change))
        answers[", ".join(f"{key} {value}" for key, value in change.items())] = str(sorted(map(acls.index, found)))
    overlapping = [
        everything._replace(name="filter-abc", pattern=MATCH),
        everything._replace(name="nothing"),
        everything,
    ]
    results = admin.call("DeleteAcls", 3, filters=[one.filter() for one in overlapping]).filter_results
    answers["deleted"] = str(
        [(one.error_code, sorted(it.resource_name for it in one.matching_acls)) for one in results]
    )
    expect_like_kafka("filters", answers)
    eventually(lambda: expect(acl.described(admin, everything), set(), "what is left"))


@test("scram: two mechanisms for one user in a request are refused")
def _():
    upsertions = [
        {"name": "twice", "mechanism": code, "iterations": 4096, "salt": b"s", "salted_password": b"p"}
        for code in (1, 2)
    ]
    results = shared.node().admin().call("AlterUserScramCredentials", 0, upsertions=upsertions).results
    expect([one.error_code for one in results], [92], "the codes")
