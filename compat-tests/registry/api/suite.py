"""The registry as a part of the broker. The crate's own tests have the meaning of each route."""

import json
import os
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import local_broker
import wire
from confluent_kafka import OFFSET_END, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from local_broker import basic
from verdicts import PATIENCE_SECONDS, expect, main, wait_until

BINARY, WORK = os.environ["OTTLA_BINARY"], Path(os.environ["WORK"])
RECORDED = Path(__file__).parent.parent / "recorded"
AUTHORIZER = "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def fixed(size, **more):
    return {"schema": json.dumps({"type": "fixed", "name": "F", "size": size, **more}, separators=(",", ":"))}


class Registry:
    """What the tests ask of either kind of broker."""

    tls = None

    def send(self, method, path, body=None, headers=None):
        return local_broker.request(method, self.ready["registry"] + path, headers, body, self.tls)

    def call(self, *request):
        """Returns the answer, or its error code."""
        response = self.send(*request)
        answer = response.json()
        return answer if response.status == 200 else answer["error_code"]

    def register(self, size, headers=None):
        answer = self.call("POST", f"/subjects/s{size}/versions", fixed(size), headers)
        return answer["id"] if isinstance(answer, dict) else answer


class Broker(Registry, local_broker.Broker):
    def __init__(self, *arguments):
        super().__init__("--set=offsets.topic.num.partitions=3", *arguments)
        if "ca_certificate" in self.ready:
            self.tls = ssl.create_default_context(cafile=self.ready["ca_certificate"])


class KitBroker(Registry, local_broker.KitBroker):
    def __init__(self, **options):
        super().__init__(settings={"offsets.topic.num.partitions": 3}, **options)


def test_it_opens_no_port_unasked_and_creates_no_topic_before_a_write():
    with Broker() as broker:
        assert "registry" not in broker.ready
    with Broker("--registry") as broker:
        expect([broker.call("GET", "/subjects"), broker.call("POST", "/subjects/a/versions", {"schema": "?"})], [[], 42201])
        expect(broker.tool("topics", "--list").split(), [])


def test_a_port_that_is_taken_stops_the_start():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        command = [BINARY, "--ephemeral", "--port=0", f"--registry-port={taken.getsockname()[1]}"]
        result = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
        assert result.returncode != 0 and "--registry-port" in result.stderr, result.stderr


def test_http_is_spoken_as_clients_expect():
    own_type = "application/vnd.schemaregistry.v1+json"
    with Broker("--registry") as broker:
        for accepted, expected in [("text/html, image/gif, */*; q=0.2", own_type), ("application/json", "application/json")]:
            expect(broker.send("HEAD", "/subjects", None, {"Accept": accepted}).headers["Content-Type"], expected)
        answers = {f"{own_type}; charset=UTF-8": 1, "application/octet-stream": 1, "application/x-www-form-urlencoded": 415}
        for name, expected in answers.items():
            expect(broker.register(1, {"Content-Type": name}), expected)
        expect([broker.register(2, {"Origin": "https://example.com"}), broker.register(2, {"Host": "example.com"})], [40301, 40301])
        expect(broker.call("POST", "/subjects/s1", json.dumps(fixed(1)).encode("utf-8-sig"))["id"], 1)
        for size in 2 << 20, 9 << 20:
            expect(broker.call("POST", "/subjects/large/versions", fixed(1, doc="x" * size)), 42209)


def test_all_recorded_pairs_get_their_verdicts():
    with KitBroker() as broker:
        for name in "json", "protobuf":
            recording = json.loads((RECORDED / f"{name}-verdicts.json").read_text())
            bodies = [{"schema": schema["sent"], "schemaType": recording["schemaType"]} for schema in recording["schemas"]]
            for index, schema in enumerate(recording["schemas"]):
                path = f"/subjects/{name}{index}/versions"
                answer = broker.call("POST", path, bodies[index])
                expect([answer["schema"], answer["guid"]], [schema["stored"], schema["guid"]])
                verdicts = [broker.call("POST", f"/compatibility{path}/latest", body)["is_compatible"] for body in bodies]
                expect("".join(str(int(verdict)) for verdict in verdicts), schema["may_be_followed_by"])


def test_ids_survive_kill_9():
    place = f"--data-dir={WORK}/killed"
    with Broker("--registry", place) as broker:
        expect([broker.register(1), broker.register(2)], [1, 2])
        before = broker.call("GET", "/subjects/s1/versions/1")
        expect([broker.call("DELETE", f"/subjects/s2?permanent={flag}") for flag in (False, True)], [[1], [1]])
        broker.kill()
    with Broker("--registry", place) as broker:
        expect([broker.call("GET", "/subjects/s1/versions/1"), broker.register(3)], [before, 3])


def test_ids_stay_unique_while_each_node_is_killed():
    with Broker("--registry", "--brokers=3") as broker, ThreadPoolExecutor(4) as pool:
        ids = {0: broker.register(0)}
        for node in 1, 2, 3:
            wait_until(lambda: broker.request("GET", "health/restart").status == 200)
            pending = {size: pool.submit(broker.register, size) for size in range(node * 100, node * 100 + 40)}
            pending[node * 100].result()
            expect(broker.post(f"nodes/{node}/kill", {})[0], 200)
            ids |= {size: answer.result() for size, answer in pending.items() if answer.result() < 50000}
            expect(broker.post(f"nodes/{node}/start", {})[0], 200)
        assert len(ids) > 100, ids
        for size, schema_id in ids.items():
            expect(broker.call("GET", f"/schemas/ids/{schema_id}")["schema"], fixed(size)["schema"])


def test_it_serves_what_another_registry_writes_and_leaves_the_writing_to_it():
    with KitBroker(brokers=3) as broker:
        settings = {"bootstrap.servers": broker.ready["bootstrap"]}
        producer, member = Producer(settings), Consumer({**settings, "group.id": "schema-registry"})
        lines = (RECORDED / "schemas-topic.txt").read_text().splitlines()
        for part, schema_id in (lines[:3], 1), (lines[3:], 160):
            for key, value in (line.split(" => ") for line in part):
                producer.produce("_schemas", None if value == "NULL" else value, key)
            expect(producer.flush(PATIENCE_SECONDS), 0)
            expect(broker.call("GET", f"/schemas/ids/{schema_id}?fetchMaxId=true")["maxId"], schema_id)
        member.subscribe(["_schemas"])
        wait_until(lambda: member.poll(0) or member.assignment())
        expect([broker.register(1), broker.call("POST", "/subjects/a/versions", {"schema": '"string"'})["id"]], [42205, 1])
        member.close()
        wait_until(lambda: broker.register(1) == 161)


def test_a_topic_with_retention_and_more_partitions_is_used_and_keeps_its_schemas():
    with KitBroker(brokers=3, topics=["_schemas:3:cleanup.policy=delete:retention.ms=1000"]) as broker:
        settings = {"bootstrap.servers": broker.ready["bootstrap"]}
        admin, producer = AdminClient(settings), Producer(settings)
        expect(broker.register(1), 1)
        broker.kit.advance(timedelta(minutes=1))
        (deletion,) = admin.delete_records([TopicPartition("_schemas", 0, OFFSET_END)]).values()
        expect(deletion.exception().args[0].name(), "POLICY_VIOLATION")
        (start,) = admin.list_offsets({TopicPartition("_schemas", 0): OffsetSpec.earliest()}).values()
        expect([start.result().offset, broker.register(2)], [0, 2])
        producer.produce("_schemas", "hidden", "key", partition=2)
        expect([producer.flush(PATIENCE_SECONDS), broker.register(2), broker.register(3)], [0, 2, 42205])


def test_ids_outlive_the_topic_whose_deletion_takes_a_setting():
    for brokers in 1, 3:
        arguments = ["--registry", f"--brokers={brokers}", f"--data-dir={WORK}/deleted{brokers}"]
        with Broker(*arguments, "--set=ottla.registry.delete.topic.enable=true") as broker:
            expect([broker.register(1), broker.call("POST", "/subjects/:.east:s/versions", fixed(1))["id"]], [1, 1])
            broker.tool("topics", "--delete", "--topic", "_schemas")
        with Broker(*arguments, "--topic=other") as broker:
            expect([broker.register(2), broker.call("POST", "/subjects/:.east:s/versions", fixed(2))["id"]], [2, 2])
            admin = AdminClient({"bootstrap.servers": broker.ready["bootstrap"]})
            results = admin.delete_topics(["_schemas", "other"])
            expect(results["_schemas"].exception().args[0].name(), "TOPIC_DELETION_DISABLED")
            expect([results["other"].exception(), broker.call("GET", "/schemas/ids/2")["subject"]], [None, "s2"])


def test_ids_that_were_just_restored_outlive_a_deletion_by_name_or_id():
    for field in "name", "topic_id":
        with Broker("--registry") as broker:
            producer = Producer({"bootstrap.servers": broker.bootstrap})
            expect(broker.register(1), 1)
            (topic,) = wire.call(broker.addresses[0], "Metadata", 12, topics=[{"name": "_schemas"}]).topics
            key = json.dumps({"keytype": "SCHEMA", "subject": "restored", "version": 1})
            producer.produce("_schemas", json.dumps({"id": 70, **fixed(70)}), key)
            expect(producer.flush(PATIENCE_SECONDS), 0)
            reference = {"name": None, field: getattr(topic, field)}
            (result,) = wire.call(broker.addresses[0], "DeleteTopics", 6, topics=[reference], timeout_ms=60_000).responses
            expect([result.error_code, broker.register(2)], [0, 71], field)


def test_a_broker_without_the_registry_keeps_the_schemas():
    data = f"--data-dir={WORK}/without"
    with Broker("--test", data, "--topic=_schemas:1:cleanup.policy=delete:retention.ms=1000") as broker:
        expect(broker.register(1), 1)
    with Broker("--test", data, "--set=ottla.registry=false") as broker:
        expect(broker.post("test/advance", {"ms": 3_600_000})[0], 200)
        expect(broker.tool("get-offsets", "--topic=_schemas", "--time=earliest"), "_schemas:0:0\n")


def test_monitoring_tells_unasked_while_it_cannot_load():
    with Broker("--registry", "--topic=_schemas:1:cleanup.policy=compact", f"--set=ottla.memory.max.bytes={64 << 20}") as broker:
        producer = Producer({"bootstrap.servers": broker.ready["bootstrap"]})
        for has_failed in True, False:
            for version in range(1, 41):
                value = json.dumps({"id": version, "schema": f"{version:900000}"}) if has_failed else None
                producer.produce("_schemas", value, json.dumps({"keytype": "SCHEMA", "subject": "a", "version": version}))
            expect(producer.flush(PATIENCE_SECONDS), 0)
            wait_until(lambda line=f"\nottla_registry_load_failed {has_failed:d}": line in broker.request("GET", "metrics").text)
            health = broker.request("GET", "health")
            expect([health.status, "ottla.memory.max.bytes" in health.text], [200, has_failed])


def test_pages_of_the_named_origins_may_call_it_and_still_log_in():
    with Broker("--registry", "--sasl=admin:secret", "--set=ottla.registry.allowed.origins=https://ui.example.com/") as broker:
        page = {"Origin": "https://ui.example.com"}
        question = {"Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "authorization"}
        for method, headers, status in ("OPTIONS", question, 204), ("GET", {}, 401), ("GET", basic("admin:secret"), 200):
            response = broker.send(method, "/config", None, page | headers)
            expect([response.status, response.headers["Access-Control-Allow-Origin"]], [status, page["Origin"]])
            refusal = broker.send(method, "/config", None, {"Origin": "https://ui.example.com.example.org"} | headers)
            expect([refusal.status, refusal.headers["Access-Control-Allow-Origin"]], [403, None])
        expect(broker.send("OPTIONS", "/config", None, page | question).headers["Access-Control-Allow-Headers"], "authorization")


def test_the_documented_backup_restores_and_a_deleted_topic_frees_no_id():
    page = (Path(__file__).parents[3] / "docs/reference/registry.md").read_text().replace("\\\n", "")
    script = "\n".join(line for line in page.splitlines() if "--topic _schemas" in line).replace("ottla tools", f"'{BINARY}' tools")
    with Broker("--registry") as old, Broker("--registry") as new:
        expect([old.register(1), old.register(2)], [1, 2])
        expect([old.call("DELETE", f"/subjects/s2?permanent={flag}") for flag in (False, True)], [[1], [1]])
        script = script.replace("server OLD", f"server {old.ready['bootstrap']}").replace("server NEW", f"server {new.ready['bootstrap']}")
        subprocess.run(["bash", "-ec", script], cwd=WORK, check=True)
        expect([new.call("GET", "/subjects?deleted=true"), new.register(3)], [["s1"], 3])
        old.tool("topics", "--delete", "--topic", "_schemas")
        expect(old.register(4), 3)


def test_it_has_the_brokers_logins_and_the_acls_of_its_topic():
    with Broker("--registry", "--sasl=admin:secret", "--tls=auto", AUTHORIZER) as broker:
        expect([broker.register(1), broker.register(1, basic("admin:wrong")), broker.register(1, basic("admin:secret"))], [401, 401, 1])
        user, ann = ["--alter", "--entity-type", "users", "--entity-name", "ann"], basic("ann:word")
        broker.tool("configs", *user, "--add-config", "SCRAM-SHA-256=[password=word]")
        requests = {"Read": ("POST", "/subjects/s1"), "Write": ("POST", "/subjects/s1/versions"), "Alter": ("PUT", "/config")}
        for operation, request in requests.items():
            expect(broker.send(*request, fixed(1), ann).status, 403)
            broker.tool("acls", "--add", "--allow-principal", "User:ann", "--operation", operation, "--topic", "_schemas")
            expect(broker.send(*request, fixed(1), ann).status, 200)
        broker.tool("configs", *user, "--delete-config", "SCRAM-SHA-256")
        expect(broker.register(1, ann), 401)


def test_a_certificate_is_a_login():
    with Broker("--registry", "--tls=auto", "--set=ssl.client.auth=requested", AUTHORIZER, "--set=super.users=User:ANONYMOUS") as broker:
        expect(broker.register(1), 1)
        broker.tls.load_cert_chain(broker.ready["client_certificate"])
        assert "User:CN=" in broker.send("GET", "/subjects").json()["message"]


def test_a_reset_keeps_schemas_and_a_restore_frees_no_id():
    for brokers in None, 3:
        with KitBroker(brokers=brokers) as broker:
            expect(broker.register(1), 1)
            path = broker.kit.snapshot("one")
            expect(broker.register(2), 2)
            broker.kit.reset()
            expect(broker.call("GET", "/subjects"), ["s1", "s2"])
            for snapshot, subjects, next_id in ("one", ["s1"], 3), ("start", [], 4), ("one", ["s1"], 5):
                broker.kit.restore(snapshot)
                expect([broker.call("GET", "/subjects"), broker.register(next_id)], [subjects, next_id])
            broker.kit.reset()
            later_path = broker.kit.snapshot("two")
            broker.kit.restore("start")
            for snapshot, subjects, next_id in (path, ["s1"], 2), (later_path, ["s1", "s5"], 6), (broker.kit.snapshot("none"), [], 6):
                with KitBroker(from_=snapshot) as fork:
                    expect([fork.call("GET", "/subjects"), fork.register(9)], [subjects, next_id])


main({name.removeprefix("test_"): test for name, test in globals().items() if name.startswith("test_")})
