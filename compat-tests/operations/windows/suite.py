"""The binary for Windows under Wine. Wine allows more than Windows does with open files, which the simulated files make up for."""

import os
import shutil
import subprocess
import tarfile
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

from checkout import REPOSITORY, run
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from local_broker import binary
from verdicts import Shared, check_each, expect, finish, wait_until
from wine import ROOM, WORK, Broker, Windows, dos

FIRST = REPOSITORY / "compat-tests/kits/first"
VALUES = [f"value {number}".encode() for number in range(1000)]


def produce(broker, topic, values, **settings):
    errors = []
    producer = Producer(broker.client | settings)
    for value in values:
        producer.produce(topic, value, key=b"key", on_delivery=lambda error, _: errors.append(error))
    expect((producer.flush(60), set(errors)), (0, {None}))


def consume(broker, topic, group):
    """Reads one partition from the group's position to its end, and commits."""
    consumer = Consumer(broker.client | {"group.id": group, "auto.offset.reset": "earliest", "enable.partition.eof": True})
    consumer.subscribe([topic])
    values = []
    while not (message := consumer.poll(60)).error():
        values.append(message.value())
    consumer.close()
    expect(message.error().code(), KafkaError._PARTITION_EOF)
    return values


def http(broker, path, method="GET"):
    with build_opener(ProxyHandler({})).open(Request(f"http://{broker.ready['http']}{path}", method=method), timeout=60) as response:
        return response.read().decode()


def the_main_job_survives_a_kill_and_a_restart(windows):
    options = ["--data-dir=main-job", "--set=group.initial.rebalance.delay.ms=0"]
    with Broker(windows, *options) as broker:
        produce(broker, "orders", VALUES, **{"compression.type": "zstd"})
        expect(consume(broker, "orders", "shop"), VALUES)
        producer = Producer(broker.client | {"transactional.id": "till"})
        producer.init_transactions(60)
        for value, end in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
            producer.begin_transaction()
            producer.produce("orders", value)
            producer.flush(60)
            end(60)
        assert "is used by another process" in windows.run(windows.program, "--port=0", "--set=ottla.http.port=0", *options, code=1)
        broker.kill()
    with Broker(windows, *options) as broker:
        expect(consume(broker, "orders", "shop"), [b"committed"])
    assert (WORK / "main-job/.kafka_cleanshutdown").exists()
    with Broker(windows, *options) as broker:
        expect(consume(broker, "orders", "audit"), [*VALUES, b"committed"])


def a_topic_with_a_devices_name_is_compacted_and_deleted(windows):
    delays = ["log.cleaner.backoff.ms=100", "log.segment.delete.delay.ms=0", "group.initial.rebalance.delay.ms=0"]
    with Broker(windows, "--data-dir=files", *(f"--set={it}" for it in delays)) as broker:
        admin = AdminClient(broker.client)
        configs = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
        admin.create_topics([NewTopic("aux.events", 1, config=configs)])["aux.events"].result(60)
        for value in VALUES[:3]:
            produce(broker, "aux.events", [value])
        groups = iter(map(str, range(1000)))
        wait_until(lambda: consume(broker, "aux.events", next(groups)) == VALUES[1:3], "the topic is compacted")
        admin.delete_topics(["aux.events"])["aux.events"].result(60)
        wait_until(lambda: not any((WORK / "files").glob("aux.*")), "the files are gone")
        produce(broker, "aux.events", [b"anew"])
        expect(consume(broker, "aux.events", "last"), [b"anew"])


def the_tools_the_console_and_the_calls_work(windows):
    with Broker(windows, "--test", "--data-dir=calls", "--topic=orders") as broker:
        broker.tool("console-producer", "--topic=orders", stdin="one\r\ntwo\r\n")
        broker.call("seed", "-", stdin='{"topic":"orders","value":"three"}\n')
        broker.call("snapshot", "filled")
        broker.call("reset")
        consumer = Consumer(broker.client | {"group.id": "shop"})
        start, end = consumer.get_watermark_offsets(TopicPartition("orders", 0), 60)
        consumer.close()
        expect(start, end)
        broker.call("restore", "filled")
        assert "one\ntwo\nthree\n" in broker.tool("console-consumer", "--topic=orders", "--from-beginning", "--max-messages=3")
        assert "orders" in http(broker, "/")


def a_cluster_with_tls_outlives_a_node(windows):
    with Broker(windows, "--test", "--data-dir=cluster", "--brokers=3", "--tls=auto", "--topic=orders:1:3") as broker:
        [authority] = (WORK / "cluster").rglob("ca.pem")
        broker.client |= {"security.protocol": "SSL", "ssl.ca.location": str(authority)}
        for node, value in enumerate(VALUES[:3], 1):
            http(broker, f"/nodes/{node}/kill", "POST")
            produce(broker, "orders", [value])
            http(broker, f"/nodes/{node}/start", "POST")
        expect(consume(broker, "orders", "shop"), VALUES[:3])


def pack(program):
    """Returns a project with the first tests, and with the release in `dist`."""
    project = Path(shutil.copytree(FIRST, WORK / "project"))
    version = run(binary(), "--version").split()[1]
    kits = [f"--only={kit}" for kit in ("python", "node", "go", "jvm")]
    run("deploy/release", version, f"--binary={binary()}", f"--kit-binary={program}", f"--output={project / 'dist'}", *kits)
    for archive in project.glob("dist/*.tar"):
        with tarfile.open(archive) as tar:
            tar.extractall(project)
    return project


def python_passes_its_first_tests(windows, project):
    [wheel] = project.glob("dist/*-win_amd64.whl")
    run(ROOM / "linux/bin/pip", "install", "--no-index", "--platform=win_amd64", "--no-deps", f"--target={project / 'site'}", wheel)
    path = ";".join(map(dos, [project / "site", ROOM / "site"]))
    assert "4 passed" in windows.run(ROOM / "windows/python.exe", "-m", "pytest", "-q", "test_first.py", cwd=project, PYTHONPATH=path)


def node_passes_its_first_test(windows, project):
    (project / "package.json").write_text("{}")
    packages = [*project.glob("dist/ottla-win32-*.tgz"), *project.glob("dist/ottla-[0-9]*.tgz")]
    run("npm", "install", f"--prefix={project}", "--offline", "--no-audit", "--save-optional", "--os=win32", "--cpu=x64", *packages)
    assert "pass 1" in windows.run(ROOM / "windows/node.exe", "first.test.cjs", cwd=project, uses_file=True)


def go_passes_its_first_test(windows, project):
    own = {"GOOS": "windows", "GOPROXY": f"file://{project}/ottla-go", "GONOSUMDB": "example.com/ottla", "GOFLAGS": "-modcacherw"}
    variables = os.environ | own | {"GOMODCACHE": str(WORK / "go-modules")}
    for command in ("mod init first", "get example.com/ottla", "test -c -o first.exe first_test.go"):
        subprocess.run(["go", *command.split()], cwd=project, env=variables, check=True)
    assert "PASS" in windows.run(project / "first.exe", cwd=project)


def java_passes_its_first_test(windows, project):
    libraries = Path(os.environ["KAFKA_LIBS"])
    jars = [*project.glob("ottla-maven/ottla/*/*/*.jar"), *libraries.glob("kafka-clients-*.jar"), *libraries.glob("slf4j-api-*.jar")]
    run("javac", "--release=17", "-proc:none", "-cp", ":".join(map(str, jars)), project / "First.java")
    java = [ROOM / "windows/Library/lib/jvm/bin/java.exe", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
    assert "passed" in windows.run(*java, "-cp", ";".join(map(dos, [project, *jars])), "First")


program = Shared(run, "env", "CARGO_INCREMENTAL=0", "deploy/cross-build", "windows-x86_64", "--debug")
BINARY_TESTS = [
    the_main_job_survives_a_kill_and_a_restart,
    a_topic_with_a_devices_name_is_compacted_and_deleted,
    the_tools_the_console_and_the_calls_work,
    a_cluster_with_tls_outlives_a_node,
]
KIT_TESTS = [python_passes_its_first_tests, node_passes_its_first_test, go_passes_its_first_test, java_passes_its_first_test]
with Shared(Windows, program) as wine:
    check_each(BINARY_TESTS, wine, prefix="binary: ")
    check_each(KIT_TESTS, wine, Shared(pack, program), prefix="kits: ")
finish()
