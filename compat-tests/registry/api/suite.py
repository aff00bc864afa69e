"""The registry as a part of the broker. The crate's own tests have the meaning of each route."""

import base64
import http.client
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

from confluent_kafka import Consumer, Producer

BINARY, WORK = os.environ["OTTLA_BINARY"], Path(os.environ["WORK"])
RECORDED = Path(__file__).parent.parent / "recorded"
PATIENCE_SECONDS = 60
AUTHORIZER = "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def expect(actual, expected):
    assert actual == expected, f"{actual} instead of {expected}"


def fixed(size, **more):
    return {"schema": json.dumps({"type": "fixed", "name": "F", "size": size, **more}, separators=(",", ":"))}


def basic(login):
    return {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()}


class Broker:
    def __init__(self, *arguments, place="--ephemeral"):
        command = [BINARY, place, "--stop-with-stdin", "--port=0", "--set=offsets.topic.num.partitions=3", *arguments]
        with open(WORK / "ottla.log", "a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        line = next(line for line in self.process.stdout if line.startswith("ottla ready "))
        self.ready = json.loads(line.removeprefix("ottla ready "))
        self.tls = "ca_certificate" in self.ready and ssl.create_default_context(cafile=self.ready["ca_certificate"])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.stdin.close()
        self.process.wait(PATIENCE_SECONDS)

    def send(self, method, path, body=None, headers=None, address=None):
        connection = http.client.HTTPConnection(address or urlsplit(self.ready["registry"]).netloc, timeout=PATIENCE_SECONDS)
        if self.tls:
            connection = http.client.HTTPSConnection(connection.host, connection.port, timeout=PATIENCE_SECONDS, context=self.tls)
        connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body, headers or {})
        return connection.getresponse()

    def call(self, *request):
        """Returns the answer, or its error code."""
        response = self.send(*request)
        answer = json.load(response)
        return answer if response.status == 200 else answer["error_code"]

    def register(self, size, headers=None):
        answer = self.call("POST", f"/subjects/s{size}/versions", fixed(size), headers)
        return answer["id"] if isinstance(answer, dict) else answer

    def control(self, path, **fields):
        response = self.send("POST", path, fields, address=self.ready["http"])
        assert response.status == 200, response.read()
        return json.load(response)

    def tool(self, name, *arguments):
        login = ["--command-config", self.ready["client_properties"]] if "client_properties" in self.ready else []
        command = [BINARY, "tools", name, "--bootstrap-server", self.ready["bootstrap"], *login, *arguments]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=PATIENCE_SECONDS).stdout


def wait_until(condition):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.05)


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
            expect(broker.send("HEAD", "/subjects", None, {"Accept": accepted}).getheader("Content-Type"), expected)
        answers = {f"{own_type}; charset=UTF-8": 1, "application/octet-stream": 1, "application/x-www-form-urlencoded": 415}
        for name, expected in answers.items():
            expect(broker.register(1, {"Content-Type": name}), expected)
        expect([broker.register(2, {"Origin": "https://example.com"}), broker.register(2, {"Host": "example.com"})], [40301, 40301])
        expect(broker.call("POST", "/subjects/s1", json.dumps(fixed(1)).encode("utf-8-sig"))["id"], 1)
        for size in 2 << 20, 9 << 20:
            expect(broker.call("POST", "/subjects/large/versions", fixed(1, doc="x" * size)), 42209)


def test_all_recorded_pairs_get_their_verdicts():
    with Broker("--test") as broker:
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
    with Broker("--registry", place=place) as broker:
        expect([broker.register(1), broker.register(2)], [1, 2])
        before = broker.call("GET", "/subjects/s1/versions/1")
        expect([broker.call("DELETE", f"/subjects/s2?permanent={flag}") for flag in (False, True)], [[1], [1]])
        broker.process.kill()
    with Broker("--registry", place=place) as broker:
        expect([broker.call("GET", "/subjects/s1/versions/1"), broker.register(3)], [before, 3])


def test_ids_stay_unique_while_each_node_is_killed():
    with Broker("--registry", "--brokers=3") as broker, ThreadPoolExecutor(4) as pool:
        ids = {0: broker.register(0)}
        for node in 1, 2, 3:
            wait_until(lambda: broker.send("GET", "/health/restart", address=broker.ready["http"]).status == 200)
            pending = {size: pool.submit(broker.register, size) for size in range(node * 100, node * 100 + 40)}
            pending[node * 100].result()
            broker.control(f"/nodes/{node}/kill")
            ids |= {size: answer.result() for size, answer in pending.items() if answer.result() < 50000}
            broker.control(f"/nodes/{node}/start")
        assert len(ids) > 100, ids
        for size, schema_id in ids.items():
            expect(broker.call("GET", f"/schemas/ids/{schema_id}")["schema"], fixed(size)["schema"])


def test_it_serves_what_another_registry_writes_and_leaves_the_writing_to_it():
    with Broker("--test", "--brokers=3") as broker:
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


def test_a_topic_that_would_lose_schemas_is_not_written_to():
    for topic in "_schemas:1:cleanup.policy=delete", "_schemas:2:cleanup.policy=compact":
        with Broker("--registry", f"--topic={topic}") as broker:
            expect(broker.register(1), 42205)


def test_the_documented_backup_restores_and_a_deleted_topic_frees_no_id():
    page = (Path(__file__).parents[3] / "docs/registry.md").read_text()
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
        assert "User:CN=" in json.load(broker.send("GET", "/subjects"))["message"]


def test_a_reset_keeps_schemas_and_a_restore_frees_no_id():
    for cluster in [], ["--brokers=3"]:
        with Broker("--test", *cluster) as broker:
            expect(broker.register(1), 1)
            path = broker.control("/test/snapshot", name="one")["path"]
            expect(broker.register(2), 2)
            broker.control("/test/reset")
            expect(broker.call("GET", "/subjects"), ["s1", "s2"])
            for snapshot, subjects, next_id in ("one", ["s1"], 3), ("start", [], 4), ("one", ["s1"], 5):
                broker.control("/test/restore", name=snapshot)
                expect([broker.call("GET", "/subjects"), broker.register(next_id)], [subjects, next_id])
            broker.control("/test/reset")
            for snapshot, subjects in (path, ["s1"]), (broker.control("/test/snapshot", name="two")["path"], ["s1", "s5"]):
                with Broker("--test", f"--from={snapshot}") as fork:
                    expect(fork.call("GET", "/subjects"), subjects)


def passes(name, test):
    try:
        test()
    except Exception as error:
        traceback.print_exc()
        print(f"FAIL {name} -- {' '.join(repr(error).split())}")
        return False
    print(f"PASS {name}")
    return True


tests = {name[5:]: test for name, test in globals().items() if name.startswith("test_") and re.search(sys.argv[1], name)}
sys.exit(False in [passes(name, test) for name, test in tests.items()])
