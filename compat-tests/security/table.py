"""The table of rights: every probe, sent by a user for each shape of ACLs, must get the answer that Kafka gave."""

import threading
from collections import defaultdict
from functools import cache
from types import SimpleNamespace

import acl
import codec
import shared
from acl import ALLOW, DENY, LITERAL, PREFIXED, Acl, Operation, Resource
from connection import Connection
from plan import once, test
from probes import GROUP, HIDDEN, MEMBERS, OWNER, TOPIC, TRANSACTION, Probe, all_probes
from recorded import kafkas
from runner import eventually, expect, only_on_ottla

COVERED = {
    Resource.TOPIC: ("table-", PREFIXED),
    Resource.GROUP: ("table-", PREFIXED),
    Resource.TRANSACTIONAL_ID: ("table-", PREFIXED),
    Resource.CLUSTER: ("kafka-cluster", LITERAL),
    Resource.USER: (f"User:{OWNER}", LITERAL),
}
NAMED = {Resource.TOPIC: TOPIC, Resource.GROUP: GROUP, Resource.TRANSACTIONAL_ID: TRANSACTION}
USER_OPERATIONS = [Operation.ALL, Operation.DESCRIBE, Operation.CREATE_TOKENS, Operation.DESCRIBE_TOKENS]
OPERATIONS = [operation for operation in Operation if Operation.ALL <= operation <= Operation.IDEMPOTENT_WRITE]


def entry(resource: Resource, operation: Operation = Operation.ALL, permission: int = ALLOW) -> Acl:
    name, pattern = COVERED[resource]
    return Acl("User:{}", operation, name, resource, pattern, permission)


def make_shapes() -> dict[str, list[Acl]]:
    """The ACLs of each user. README.md explains the names."""
    everything = [entry(resource) for resource in COVERED]
    shapes = {"nobody": [], "everything": everything}
    for resource in COVERED:
        kind, others = (
            resource.name.lower(),
            [one for one in everything if one.resource not in (resource, Resource.CLUSTER)],
        )
        for operation in USER_OPERATIONS if resource == Resource.USER else OPERATIONS:
            name = f"{kind}.{operation.name.lower()}"
            shapes[f"+{name}"] = [entry(resource, operation)]
            shapes[f"-{name}"] = [*everything, entry(resource, operation, DENY)]
            if resource in NAMED:
                shapes[f"&{name}"] = [*others, entry(resource, operation)]
    variants = {
        "literal": lambda name: {"name": name, "pattern": LITERAL},
        "whole-prefix": lambda name: {"name": name},
        "longer-prefix": lambda name: {"name": f"{name}x"},
        "one-letter": lambda name: {"name": name[0]},
        "star": lambda _: {"name": "*", "pattern": LITERAL},
        "star-prefix": lambda _: {"name": "*"},
        "this-host": lambda _: {"host": "127.0.0.1"},
        "other-host": lambda _: {"host": "127.0.0.2"},
        "this-network": lambda _: {"host": "127.0.0.0/8"},
        "other-network": lambda _: {"host": "192.0.2.0/24"},
        # KAFKA-7702: the type of a principal counts.
        "group-principal": lambda _: {"principal": "Group:{}"},
    }
    for variant, change in variants.items():
        changed = [entry(resource)._replace(**change(name)) for resource, name in NAMED.items()]
        shapes[f"+{variant}"] = changed
        shapes[f"-{variant}"] = [*map(entry, NAMED), *(one._replace(permission=DENY) for one in changed)]
    return shapes


SHAPES = make_shapes()
# The others send only the newest version.
SHAPES_OF_EVERY_VERSION = [
    "nobody",
    "everything",
    "+topic.all",
    "-topic.all",
    "&topic.describe",
    "&group.describe",
    "+star",
]


def may_act_as_node(acls: list[Acl]) -> bool:
    fitting = (
        one
        for one in acls
        if one.resource == Resource.CLUSTER and one.operation in (Operation.ALL, Operation.CLUSTER_ACTION)
    )
    return {one.permission for one in fitting} == {ALLOW}


def populate(admin: Connection) -> dict[str, bytes]:
    ids = {name: admin.create_topic(name, 2) for name in (TOPIC, HIDDEN)}
    topics = [{"name": name, "partitions": [{"committed_offset": 1}]} for name in ids]

    def commit(group: str) -> None:
        admin.call("FindCoordinator", 3, key=group)
        answer = admin.call("OffsetCommit", 8, group_id=group, topics=topics)
        expect({topic.partitions[0].error_code for topic in answer.topics}, {0}, "OffsetCommit")

    def begin(name: str) -> None:
        admin.call("FindCoordinator", 3, key=name, key_type=1)
        expect(
            admin.call("InitProducerId", 1, transactional_id=name, transaction_timeout_ms=60_000).error_code, 0, name
        )

    def join() -> None:
        member = {"group_id": MEMBERS, "member_id": "m", "rebalance_timeout_ms": 60_000, "topic_partitions": []}
        answer = admin.call("ConsumerGroupHeartbeat", 1, **member, subscribed_topic_names=[TOPIC])
        assert answer.assignment and answer.assignment.topic_partitions, f"nothing is assigned: {answer}"

    for group, transaction in ((GROUP, TRANSACTION), (HIDDEN, HIDDEN)):
        eventually(lambda: commit(group))
        eventually(lambda: begin(transaction))
    eventually(join)
    eventually(lambda: expect(admin.call("InitProducerId", 1, transactional_id=None).error_code, 0, "a producer id"))
    expect(admin.create_token(OWNER).error_code, 0, "CreateDelegationToken")
    admin.set_quota({"user": OWNER}, "producer_byte_rate", 1000)
    acls = [
        one._replace(principal=one.principal.format(f"shape:{shape}")) for shape, acls in SHAPES.items() for one in acls
    ]
    acl.create(admin, *acls, Acl("User:table-nobody", Operation.READ, TOPIC))
    return ids


class Table:
    def __init__(self) -> None:
        self.ids = populate(shared.node().admin())
        self.probes = all_probes(self.ids)
        self.connection = cache(lambda shape, listener: shared.node().user(f"shape:{shape}", listener))
        self.lock = threading.Lock()

    def summary(self, value, field: str = "") -> str:
        """What an answer gives away: its codes, rights, names and elements, and whether it has records and offsets."""
        if isinstance(value, SimpleNamespace):
            return " ".join(filter(None, (self.summary(inner, name) for name, inner in vars(value).items())))
        if isinstance(value, list):
            if field in ("configs", "synonyms", "brokers", "nodes", "current_voters", "observers", "node_endpoints"):
                return field * bool(value)
            elements = sorted({self.summary(one) or "…" for one in value if not is_of_another_test(one)})
            return f"[{', '.join(elements)}]" if elements else ""
        if field.endswith("error_code"):
            return str(value or 0)
        if field.endswith("authorized_operations"):
            return f"may:{value:x}" if value >= 0 else ""
        if field in ("records", "hmac"):
            return field * bool(value)
        if field in ("high_watermark", "offset", "committed_offset", "end_offset", "node_id", "num_partitions"):
            return field * (value > 0)
        if field == "topic_id":
            return next((f"id:{name}" for name, id in self.ids.items() if id == value), "")
        return (
            value
            if isinstance(value, str) and field != "error_message" and value.startswith(("table-", "hidden-"))
            else ""
        )

    def ask(self, probe: Probe) -> dict[str, str]:
        """The answer to each shape, and to some in each older version."""
        versions = [version for version in codec.versions(probe.api) if version >= probe.first_version]
        summary = cache(lambda version, frame: self.summary(codec.decode_response(probe.api, version, frame)))
        answers = {}
        for version in versions:
            request, is_newest = codec.encode_request(probe.api, version, probe.body), version == versions[-1]
            for shape in SHAPES if is_newest else SHAPES_OF_EVERY_VERSION:
                if probe.is_for_nodes and may_act_as_node(SHAPES[shape]):
                    continue
                try:
                    (connection := self.connection(shape, probe.listener)).send_frame(request)
                    answer = summary(version, connection.read_frame())
                except ConnectionError:
                    self.connection.cache_clear()
                    answer = "closed"
                answers[shape if is_newest else f"{shape}@{version}"] = answer
        return answers


def is_of_another_test(element) -> bool:
    """Listings have what the other tests create, too."""
    fields = vars(element) if isinstance(element, SimpleNamespace) else {}
    name = next(filter(None, map(fields.get, ("name", "group_id", "transactional_id", "resource_name"))), "1")
    return name != "1" and not name.startswith(("table-", "hidden-", "__cluster_metadata"))


table = once(Table)


def compress(answers: dict[str, str]) -> dict[str, str]:
    """Lists who gets each answer, but for the most frequent one."""
    askers = defaultdict(list)
    for asker, answer in answers.items():
        askers[answer].append(asker)
    usual = max(askers, key=lambda answer: len(askers[answer]))
    return {answer: "others" if answer == usual else " ".join(names) for answer, names in askers.items()}


# Kafka's controllers advertise these, and fail on them.
AS_AT_A_BROKER = {
    f"{api} at the controller": api for api in ("DescribeDelegationToken", "DescribeUserScramCredentials")
}


def check(name: str) -> None:
    with table().lock:
        answers = table().ask(table().probes[name])
    recorded = kafkas(f"table: {AS_AT_A_BROKER.get(name, name)}", compress(answers))
    expected = {asker: answer for answer, askers in recorded.items() for asker in askers.split()}
    differences = defaultdict(list)
    for asker, answer in answers.items():
        if answer != (wanted := expected.get(asker, expected["others"])):
            differences[f"`{answer}` instead of `{wanted}`"].append(asker)
    assert not differences, "; ".join(
        f"{what} for {' '.join(who[:4])} ({len(who)})" for what, who in differences.items()
    )


PROBES = all_probes({TOPIC: bytes(16), HIDDEN: bytes(16)})
for name in PROBES:
    added = test(f"table: {name}")(lambda name=name: check(name))
    if name in AS_AT_A_BROKER:
        only_on_ottla(added)


@test("table: every advertised API has a probe")
@only_on_ottla
def _():
    without_rights = ("ApiVersions", "SaslHandshake", "SaslAuthenticate")
    for listener in ("SASL", "CONTROLLER"):
        apis = [*without_rights, *(probe.api for probe in PROBES.values() if probe.listener == listener)]
        probed = {codec.Message(f"{api}Request", 0).schema["apiKey"] for api in apis}
        advertised = {api.api_key for api in shared.node().connect(listener).call("ApiVersions", 0).api_keys}
        expect(advertised - probed, set(), f"the keys of {listener} that probes.py lacks")
