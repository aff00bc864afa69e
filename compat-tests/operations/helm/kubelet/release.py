"""A Helm release in a namespace of its own, and the Ottla clusters in it."""

import contextlib
import json
import subprocess
import threading
from functools import partial
from pathlib import Path

import confluent_kafka
import verdicts
from charts import CHART, run
from verdicts import PATIENCE_SECONDS, expect

RECORDS = sorted(str(number) for number in range(1000))
TIMEOUT = f"--timeout={PATIENCE_SECONDS}s"
# All pods share one machine, whose DNS forgets sooner than a real one.
SMALL = {"onePodPerMachine": False, "startupDelaySeconds": 4, "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}}}
ONE_NODE = {**SMALL, "brokers": 1, "controllers": 1}
eventually = partial(verdicts.eventually, pause_seconds=2)


def refuses(words, action, *arguments, **options):
    try:
        action(*arguments, **options)
    except AssertionError as error:
        assert words in str(error), f"refused for another reason than `{words}`: {error}"
    else:
        raise AssertionError(f"not refused with `{words}`")


def secret(name, content):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": content}


class Release:
    """Its name is `ottla`, unless a test sets another."""

    def __init__(self, namespace):
        self.namespace, self.name = namespace, "ottla"
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, *arguments, stdin=""):
        return run("kubectl", "--namespace", self.namespace, *arguments, stdin=stdin)

    def helm(self, *arguments, stdin=""):
        try:
            return run("helm", "--namespace", self.namespace, *arguments, stdin=stdin)
        except AssertionError as error:
            raise AssertionError(f"{error} {self.hook_log()}") from None

    def hook_log(self):
        return subprocess.getoutput(f"kubectl --namespace {self.namespace} logs --selector job-name --tail 20")

    def install(self, values, *options, chart=CHART):
        self.helm("install", self.name, chart, "--values=-", TIMEOUT, *options, stdin=json.dumps(values))

    def upgrade(self, *options, chart=CHART, **values):
        self.helm("upgrade", self.name, chart, "--reuse-values", "--values=-", TIMEOUT, *options, stdin=json.dumps(values))

    def apply_template(self, values, chart=CHART):
        self.kubectl("delete", "jobs", "--all", "--cascade=foreground")
        self.kubectl("apply", "--filename=-", stdin=self.helm("template", self.name, chart, "--values=-", stdin=json.dumps(values)))

    def apply(self, *objects):
        self.kubectl("apply", "--filename=-", stdin="\n".join(map(json.dumps, objects)))

    def get(self, *arguments):
        return json.loads(self.kubectl("get", "--output=json", *arguments))

    def names(self, kind):
        return sorted(it["metadata"]["name"] for it in self.get(kind)["items"])


class Cluster:
    def __init__(self, release, name="ottla"):
        self.release, self.name, self.bootstrap = release, name, f"{name}.{release.namespace}.svc:9092"
        self.client = ["-b", self.bootstrap]
        self.tool_options = ["--bootstrap-server", self.bootstrap, "--command-config", "/tmp/client.properties"]

    def pods(self):
        pods = [it for it in self.release.get("pods")["items"] if it["metadata"]["ownerReferences"][0]["name"] == self.name]
        return sorted(pods, key=lambda it: it["metadata"]["name"])

    def uids(self):
        return [it["metadata"]["uid"] for it in self.pods()]

    def delete_pods(self, *arguments):
        """Waits by itself, because `kubectl delete` can wait for ever if a pod comes back under its name."""
        self.release.kubectl("delete", "pods", *arguments, "--wait=false")
        eventually(lambda: expect(sum("deletionTimestamp" in it["metadata"] for it in self.pods()), 0, "ending pods"))

    def expect_ready(self, ids):
        def is_ready(pod):
            conditions = {it["type"]: it["status"] for it in pod["status"].get("conditions", [])}
            return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]

        expect([it["metadata"]["name"] for it in self.pods() if is_ready(it)], [f"{self.name}-{it}" for it in ids], "the ready pods")

    def await_brokers(self, count):
        def attempt():
            self.expect_ready(range(count))
            expect([len(self.pods()), len(json.loads(self.kcat("-LJ"))["brokers"])], [count, count], "the pods and brokers")

        self.release.kubectl("rollout", "status", f"statefulset/{self.name}", TIMEOUT)
        eventually(attempt)

    def tool(self, command):
        name, *arguments = command.split()
        return self.release.kubectl("exec", f"{self.name}-0", "--", "ottla", "tools", name, *self.tool_options, *arguments).strip()

    def kcat(self, *arguments, stdin=""):
        return run("kcat", "-m", "30", *self.client, *arguments, stdin=stdin, seconds=PATIENCE_SECONDS)

    def partitions(self, topic):
        return json.loads(self.kcat("-LJ", "-t", topic))["topics"][0]["partitions"]

    def expect_isr(self, topic, ids):
        expect({tuple(sorted(it["id"] for it in part["isrs"])) for part in self.partitions(topic)}, {tuple(ids)}, f"the ISRs of {topic}")

    def fill(self, options="", topic="orders"):
        self.tool(f"topics --create --topic {topic} {options}")
        self.kcat("-P", "-t", topic, "-K:", "-X", "enable.idempotence=true", stdin="".join(f"{it}:{it}\n" for it in RECORDS))

    def read(self, topic="orders"):
        return sorted(self.kcat("-C", "-t", topic, "-e").split())

    def expect_records(self, brokers):
        def attempt():
            expect({replica["id"] for it in self.partitions("orders") for replica in it["replicas"]}, set(range(brokers)), "the replicas")
            assert self.read() == RECORDS, "the records differ"

        self.await_brokers(brokers)
        eventually(attempt)

    @contextlib.contextmanager
    def load(self, options="--partitions 6"):
        """Writes 20 records a second to the topic `load`. In the end each must have been acknowledged, and be there once."""
        self.tool(f"topics --create --topic load {options}")
        settings = {"bootstrap.servers": self.bootstrap, "enable.idempotence": True, "message.timeout.ms": 0, "log_level": 0}
        producer, sent, outcomes, is_over = confluent_kafka.Producer(settings), [], [], threading.Event()

        def write():
            while not is_over.wait(0.05):
                sent.append(str(len(sent)))
                producer.produce("load", sent[-1], sent[-1], on_delivery=lambda error, _: outcomes.append(error))
                producer.poll(0)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
        finally:
            is_over.set()
            writer.join()
        expect([producer.flush(PATIENCE_SECONDS), set(outcomes)], [0, {None}], "the unanswered records and the errors")
        read = self.read("load")
        expect([len(set(sent) - set(read)), len(read)], [0, len(sent)], "the lost and the read records")

    def evict(self, index, is_dry_run=False):
        """This is what `kubectl drain` does for each pod."""
        pod = f"{self.name}-{index}"
        path = f"/api/v1/namespaces/{self.release.namespace}/pods/{pod}/eviction{'?dryRun=All' if is_dry_run else ''}"
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        self.release.kubectl("create", "--raw", path, "--filename=-", stdin=json.dumps(eviction))

    def expect_evictable(self, ids):
        for index in range(len(self.pods())):
            if index in ids:
                self.evict(index, is_dry_run=True)
            else:
                refuses("disruption budget", self.evict, index, is_dry_run=True)

    def block(self, index, port=9091, chain="OUTPUT"):
        """Keeps a pod from using a port, by default from connecting to the one at which it fetches. Its successor is free again."""
        address = self.pods()[index]["status"]["podIP"]
        for network in Path("/run/netns").iterdir():
            # The pods of other tests come and go meanwhile.
            if f" {address}/" in subprocess.getoutput(f"nsenter --net={network} ip address"):
                return run("nsenter", f"--net={network}", "iptables", "-A", chain, "-p", "tcp", "--dport", str(port), "-j", "DROP")
        raise AssertionError(f"no pod has the address {address}")
