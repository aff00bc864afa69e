"""suite.py PATTERN : in each scenario and format each client writes a record, and all clients read it."""

import itertools
import json
import os
import re
import subprocess
import uuid
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import python_client
from confluent_kafka.admin import AdminClient, NewTopic
from local_broker import request
from task import ClientError, Task
from verdicts import check, expect, finish

HERE = Path(__file__).parent
REGISTRY = os.environ["SR_URL"]
ORDER = {"id": 7, "item": "tea", "customer": {"name": "Zoë"}}
DETAILS = {"extras": ["sugar"], "placedAt": "2024-02-29T12:00:00Z", "state": "OPEN", "card": {"lastDigits": "42"}}


@dataclass(frozen=True)
class Format:
    type: str
    suffix: str
    # The name by which the order's schema refers to the customer's.
    reference: str
    # A schema that has nothing in common with an order.
    stranger: str
    value: dict


FORMATS = [
    Format("AVRO", "avsc", "shop.Customer", '"boolean"', ORDER),
    Format("JSON", "json", "customer.json", '{"type":"boolean"}', ORDER),
    Format("PROTOBUF", "proto", "customer.proto", 'syntax = "proto3"; message Stranger {}', ORDER | DETAILS),
]


def program(name, *command):
    """A client in a process of its own, which ends with its input."""
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")

    def perform(task):
        print(json.dumps(asdict(task)), file=process.stdin, flush=True)
        answer = json.loads(process.stdout.readline() or '{"error": "it has ended"}')
        if "error" in answer:
            raise ClientError(f"{name}: {answer['error']}")
        return answer.get("value")

    return perform


def schema_of(version):
    return {member: version.get(member) for member in ("schemaType", "schema", "references")}


@dataclass(frozen=True)
class Case:
    clients: dict
    writer: str
    format: Format
    topic: str
    url: str = REGISTRY

    @property
    def subject(self):
        return f"{self.topic}-value"

    def call(self, method, path, body=None):
        response = request(method, self.url + path, {"Content-Type": "application/json"}, body)
        assert response.status == 200, f"{method} {path}: {response.text}"
        return response.json()

    def source(self, name):
        return {"schemaType": self.format.type, "schema": (HERE / f"schemas/{name}.{self.format.suffix}").read_text()}

    def order(self):
        """The order's schema, after the one that it refers to has been registered."""
        subject = f"customer.{self.format.suffix}"
        version = self.call("POST", f"/subjects/{subject}/versions", self.source("customer"))["version"]
        return self.source("order") | {"references": [{"name": self.format.reference, "subject": subject, "version": version}]}

    def stranger(self):
        return {"schemaType": self.format.type, "schema": self.format.stranger}

    def register(self, schema, query=""):
        return self.call("POST", f"/subjects/{self.subject}/versions{query}", schema)

    def history(self, *schemas):
        """Makes these the subject's versions, whether they are compatible or not."""
        self.call("PUT", f"/config/{self.subject}", {"compatibility": "NONE"})
        return [self.register(schema) for schema in schemas]

    def only_version(self):
        expect(self.call("GET", f"/subjects/{self.subject}/versions"), [1], "the versions")
        return self.call("GET", f"/subjects/{self.subject}/versions/1")

    def write(self, **options):
        self.clients[self.writer](Task(self.url, self.format.type, self.topic, self.format.value, **options))

    def staged_version(self):
        """What the writer registers by itself, for another topic."""
        staging = replace(self, topic=f"{self.topic}.staging")
        staging.write(schema=self.order(), register=True)
        return staging.only_version()

    def expect_refusal(self, code, **options):
        try:
            self.write(**options)
        except ClientError as error:
            assert re.search(rf"\b{code}\b", str(error)), f"no {code} in: {error}"
        else:
            raise AssertionError(f"it was written, and not refused with {code}")

    def expect_record(self, version, *, header=False):
        """The topic's record names this version, and every client reads the value from it."""
        record = python_client.first_record(self.topic)
        if header:
            expect(dict(record.headers())["__value_schema_id"][:17], b"\1" + uuid.UUID(version["guid"]).bytes, "the header")
        else:
            expect(record.value()[:5], b"\0" + version["id"].to_bytes(4), "the prefix")
        for name, perform in self.clients.items():
            expect(perform(Task(self.url, self.format.type, self.topic)), self.format.value, f"what {name} read")


def registers_its_schema_once(case):
    for _ in range(2):
        case.write(schema=case.order(), register=True)
    case.expect_record(case.only_version())


def names_its_schema_in_a_header(case):
    case.write(schema=case.order(), register=True, header=True)
    case.expect_record(case.only_version(), header=True)


def looks_up_a_schema_that_was_copied_from_another_subject(case):
    original = case.staged_version()
    case.expect_refusal(40401, schema=case.order())
    case.history(case.stranger())
    case.expect_refusal(40403, schema=case.order())
    case.register(schema_of(original))
    case.write(schema=case.order())
    case.expect_record(original)


def shares_a_normalized_schema_with_another_spelling(case):
    case.write(schema=case.order(), register=True, normalize=True)
    version = case.only_version()
    spelling = case.source("order") | {"references": version.get("references")}
    if case.format.type != "PROTOBUF":
        spelling["schema"] = json.dumps(json.loads(version["schema"], object_pairs_hook=lambda pairs: dict(reversed(pairs))))
    elif case.writer == "javascript":
        # Its descriptors give each field a json_name, which the source lacks.
        spelling["schema"] = version["schema"].replace(".shop.", "")
    expect(case.register(spelling, "?normalize=true")["id"], version["id"], "the other spelling's id")
    case.expect_record(version)


def uses_the_latest_version_with_its_reference(case):
    order = case.order()
    if case.format.type == "PROTOBUF":
        # The file has no map, because Go cannot parse the text that is stored for one in a descriptor.
        order["schema"] += "message Book { map<string, Order> orders = 1; }"
    _, latest = case.history(case.stranger(), order)
    case.write(latest=True)
    case.expect_record(latest)


def uses_a_given_id(case):
    is_descriptor = (case.writer, case.format.type) == ("javascript", "PROTOBUF")
    # That client looks up the descriptor that it has fetched, which does not find the source's spelling.
    given, _ = case.history(schema_of(case.staged_version()) if is_descriptor else case.order(), case.stranger())
    case.write(id=given["id"])
    case.expect_record(given)


def uses_the_latest_version_with_given_metadata(case):
    def release(schema, major):
        return schema | {"metadata": {"properties": {"team": "sales", "major": major}}}

    _, wanted, _ = case.history(release(case.stranger(), "1"), release(case.order(), "1"), release(case.stranger(), "2"))
    case.write(metadata={"team": "sales", "major": "1"})
    case.expect_record(wanted)


def in_a_context(case):
    """The case in a new context. Its subject means something else outside of that."""
    case.register(case.stranger())
    return replace(case, url=f"{REGISTRY}/contexts/.{case.topic}")


def registers_in_a_context(case):
    inner = in_a_context(case)
    inner.write(schema=inner.order(), register=True)
    inner.expect_record(case.call("GET", f"/subjects/:.{case.topic}:{case.subject}/versions/1"))


def follows_a_header_and_a_reference_in_a_context(case):
    inner = in_a_context(case)
    # No other context has this subject, so the reference resolves only here.
    subject = f"{case.topic}-customer"
    inner.call("POST", f"/subjects/{subject}/versions", case.source("customer"))
    latest = inner.register(case.source("order") | {"references": [{"name": case.format.reference, "subject": subject, "version": 1}]})
    expect(latest["id"], 2, "the context's second id")
    inner.write(latest=True, header=True)
    inner.expect_record(latest, header=True)


def is_read_after_a_soft_delete(case):
    version = case.register(case.order())
    case.write(latest=True)
    case.call("DELETE", f"/subjects/{case.subject}")
    case.expect_refusal(40401, latest=True)
    case.expect_record(version)


def is_refused_an_incompatible_schema(case):
    case.register(case.stranger())
    case.expect_refusal(409, schema=case.order(), register=True)
    case.only_version()


SCENARIOS = [
    registers_its_schema_once,
    names_its_schema_in_a_header,
    looks_up_a_schema_that_was_copied_from_another_subject,
    shares_a_normalized_schema_with_another_spelling,
    uses_the_latest_version_with_its_reference,
    uses_a_given_id,
    uses_the_latest_version_with_given_metadata,
    registers_in_a_context,
    follows_a_header_and_a_reference_in_a_context,
    is_read_after_a_soft_delete,
    is_refused_an_incompatible_schema,
]
# franz-go has no call for that route.
IMPOSSIBLE = {("franz-go", uses_the_latest_version_with_given_metadata)}


def play(scenario, case, admin):
    admin.create_topics([NewTopic(case.topic, 1)])[case.topic].result(30)
    scenario(case)


def main():
    clients = {"python": python_client.perform}
    if go := os.environ.get("GO_CLIENTS"):
        commands = {"go": [go, "confluent"], "franz-go": [go, "franz"], "javascript": ["node", HERE / "languages/client.js"]}
        clients |= {name: program(name, *command) for name, command in commands.items()}
    admin = AdminClient(python_client.KAFKA)
    for writer, format, scenario in itertools.product(clients, FORMATS, SCENARIOS):
        name = f"{writer}.{format.type.lower()}.{scenario.__name__}"
        if (writer, scenario) not in IMPOSSIBLE:
            check(name, play, scenario, Case(clients, writer, format, name), admin)
    finish()


if __name__ == "__main__":
    main()
