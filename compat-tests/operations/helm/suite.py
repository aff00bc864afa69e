"""The suite `helm`. The first word of a test's name is its namespace."""

import json
import os
import re
import ssl
import subprocess
from functools import partial
from pathlib import Path

import control_plane
import kubelet
import verdicts
from control_plane import HOST, ZONE, api, certificate, create, spawn
from podman import podman, run
from verdicts import PATIENCE_SECONDS, Shared, check, expect

DEPLOY = Path(os.environ["REPOSITORY"]) / "deploy"
CHART = DEPLOY / "helm/ottla"
RECORDS = sorted(str(number) for number in range(1000))
eventually = partial(verdicts.eventually, pause_seconds=1)


def refuses(words, action, *arguments):
    verdicts.detects(partial(action, *arguments), words)()


class Release:
    def __init__(self, namespace):
        self.namespace, self.bootstrap = namespace, f"ottla.{namespace}.svc:9092"
        self.client = ["-b", self.bootstrap]
        self.kubectl, self.helm = partial(self.call, "kubectl"), partial(self.call, "helm")
        create("namespaces", namespace, {"pod-security.kubernetes.io/enforce": "restricted"})

    def call(self, program, *arguments, stdin=""):
        result = subprocess.run([program, "-n", self.namespace, *arguments], input=stdin, capture_output=True, text=True, timeout=600)
        assert result.returncode == 0, result.stderr + self.hook_log()
        return result.stdout

    def hook_log(self):
        return "".join(it.read_text() for it in sorted(Path().glob(f"{self.namespace}-ottla-hook-*"), key=os.path.getmtime)[-1:])

    def upgrade(self, values, *options):
        self.helm("upgrade", "ottla", CHART, "--install", "--reuse-values", f"--set={values}", f"--timeout={PATIENCE_SECONDS}s", *options)

    def apply(self, values):
        self.kubectl("delete", "job/ottla-hook", "--ignore-not-found")
        self.kubectl("apply", "--filename=-", stdin=self.helm("template", "ottla", CHART, f"--set={values}"))

    def await_brokers(self, count):
        self.kubectl("rollout", "status", "statefulset/ottla", f"--timeout={PATIENCE_SECONDS}s")
        eventually(lambda: expect([len(self.pods()), len(json.loads(self.kcat("-LJ"))["brokers"])], [count, count]))

    def pods(self):
        states = api(f"api/v1/namespaces/{self.namespace}/pods?labelSelector=app.kubernetes.io/name=ottla")["items"]
        return [kubelet.pods.get(it["metadata"]["uid"]) for it in states]

    def tool(self, command):
        name, *arguments = command.split()
        options = ["--bootstrap-server", self.bootstrap, "--command-config", "/tmp/client.properties"]
        return podman("exec", self.pods()[0].uid, "ottla", "tools", name, *options, *arguments)

    def kcat(self, *arguments, stdin=""):
        return run("kcat", "-m", "30", *self.client, *arguments, stdin=stdin)

    def fill(self, options=""):
        self.tool(f"topics --create --topic orders {options}")
        self.kcat("-P", "-t", "orders", "-K:", "-X", "enable.idempotence=true", stdin="".join(f"{it}:{it}\n" for it in RECORDS))

    def expect_records(self, brokers):
        def attempt():
            [topic] = json.loads(self.kcat("-LJ", "-t", "orders"))["topics"]
            expect({replica["id"] for it in topic["partitions"] for replica in it["replicas"]}, set(range(brokers)), "the replicas")
            expect(sorted(self.kcat("-C", "-t", "orders", "-e").split()), RECORDS)

        self.await_brokers(brokers)
        eventually(attempt)


def one_node_takes_free_settings_and_refuses_wrong_ones(release):
    refuses("num.partitons", release.upgrade, r"brokers=1,controllers=1,storage.ephemeral=true,settings.num\.partitons=2")
    Path("values.yaml").write_text("settings: {log.retention.ms: 6048000000, auto.create.topics.enable: false}")
    release.upgrade("brokers=1,controllers=1,storage.ephemeral=true", "--values=values.yaml", "--reset-values", "--wait")
    release.await_brokers(1)
    release.fill()
    release.expect_records(1)
    settings = release.tool("configs --describe --broker 0 --all").split()
    expect({"log.retention.ms=6048000000", "auto.create.topics.enable=false"} - set(settings), set())
    refuses("controllers cannot change from 1 to 3", release.upgrade, "brokers=3,controllers=3")


def scaling_and_rollbacks_keep_the_only_replicas(release):
    release.upgrade(rf"rackLabel={ZONE},balancer=true,settings.ottla\.balancer\.delay\.ms=1000,settings.ottla\.balancer\.disk\.free\.percent=0")
    release.await_brokers(3)
    voters = release.pods()
    expect(sorted(re.findall(r"rack: (\w+)", release.tool("broker-api-versions"))), ["a", "b", "c"])
    release.fill("--partitions 12 --replication-factor 1 --config min.insync.replicas=1")
    release.upgrade("brokers=5")
    release.expect_records(5)
    release.tool("topics --create --topic wide --replication-factor 5")
    refuses("cannot be retired", release.upgrade, "brokers=3")
    refuses("not retired yet", release.upgrade, "brokers=3", "--no-hooks")
    refuses("not retired yet", release.kubectl, "scale", "statefulset/ottla", "--replicas=4")
    release.tool("topics --delete --topic wide")
    release.helm("rollback", "ottla", "1")
    release.expect_records(3)
    release.upgrade("brokers=4")
    release.expect_records(4)
    expect(release.pods()[:3], voters, "the voters' pods")


def applied_templates_shrink_only_after_the_hook(release):
    release.apply("brokers=4")
    release.await_brokers(4)
    release.fill("--partitions 8 --replication-factor 1 --config min.insync.replicas=1")
    refuses("not retired yet", release.apply, "brokers=3")
    release.kubectl("wait", "job/ottla-hook", "--for=condition=Complete", f"--timeout={PATIENCE_SECONDS}s")
    release.apply("brokers=3")
    release.expect_records(3)
    refuses("is invalid", release.apply, "brokers=1,controllers=1")
    eventually(lambda: expect(release.hook_log(), "error: controllers cannot change from 3 to 1\n"))


def repairs_pass_while_no_node_runs(release):
    release.upgrade("brokers=4,resources.requests.cpu=100")
    refuses("cannot be retired", release.upgrade, "brokers=3")
    release.upgrade("resources.requests.cpu=1")
    release.kubectl("delete", "pods", "--selector=app.kubernetes.io/name=ottla")
    release.await_brokers(4)
    release.fill("--partitions 8 --replication-factor 1 --config min.insync.replicas=1")
    # The fifth broker gets no volume, so it never starts.
    claim = {"storageClassName": "missing", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    create(f"namespaces/{release.namespace}/persistentvolumeclaims", "data-ottla-4", spec=claim)
    release.upgrade("brokers=5")
    release.upgrade("brokers=3,retireArguments=--throttle 50000000")
    release.expect_records(3)


def secured_nodes_serve_outsiders_shrink_roll_and_renew(release):
    secrets, hosts = "namespaces/secured/secrets", "DNS:*.ottla.secured.svc,DNS:ottla.secured.svc,DNS:outside.test"
    create(secrets, "tls", stringData=certificate("node", hosts))
    create(secrets, "users", stringData={"users": r"""node:a\,b"c\\d\e $f:',shop:secret"""})
    release.upgrade("brokers=4,tls.existingSecret=tls,sasl.existingSecret=users,external.type=NodePort,external.host=outside.test",
                    r"--set=settings.authorizer\.class\.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
    login = "security.protocol=SASL_SSL ssl.ca.location=ca.crt sasl.mechanism=PLAIN sasl.username=shop sasl.password=secret"
    release.client = ["-b", "outside.test:30092", *(f"-X{it}" for it in login.split())]
    release.await_brokers(4)
    expect({it["name"] for it in json.loads(release.kcat("-LJ"))["brokers"]}, {f"outside.test:{30092 + it}" for it in range(4)})
    release.tool("acls --add --allow-principal User:shop --producer --consumer --topic orders --group shop")
    release.fill("--partitions 8")
    eventually(partial(refuses, "Authentication failed", release.kcat, "-L", "-m3", "-Xsasl.password=wrong"))
    for port in (9091, 9093):
        eventually(partial(refuses, "certificate required", release.kcat, "-L", "-m3", "-b", f"ottla-0.ottla.secured.svc:{port}"))
    old_pods = release.pods()
    release.upgrade(r"brokers=3,settings.num\.partitions=2")
    release.expect_records(3)
    expect(set(old_pods) & set(release.pods()), set(), "the pods that were not replaced")
    renewal = certificate("node", hosts)
    api(f"api/v1/{secrets}/tls", "PATCH", {"stringData": renewal})
    release.pods()[0].write_volume("tls")
    eventually(lambda: expect(ssl.get_server_certificate(("outside.test", 30092)), renewal["tls.crt"]))


def tiered_records_come_from_the_bucket(release):
    keys = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test-secret"}
    # SeaweedFS has sockets in /tmp, which another run must not share.
    server = f"mount -t tmpfs tmpfs /tmp && weed server -dir=/tmp -ip={HOST} -master.telemetry=false -volume.max=30 -s3"
    spawn("seaweedfs", "env", *map("=".join, keys.items()), "unshare", "--mount", "sh", "-c", server)
    put = ["curl", "-fsS", "-XPUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "-utest:test-secret", "-Hx-amz-content-sha256: UNSIGNED-PAYLOAD"]
    eventually(lambda: run(*put, f"http://{HOST}:8333/logs"))
    create("namespaces/tiered/secrets", "keys", stringData=keys)
    store = {"url": "s3://logs/test", "region": "us-east-1", "endpoint": f"http://{HOST}:8333", "existingSecret": "keys"}
    release.upgrade(r"brokers=1,controllers=1,settings.remote\.log\.manager\.task\.interval\.ms=1000",
                    f"--set-json=tieredStorage={json.dumps(store)}")
    release.await_brokers(1)
    release.fill("--config remote.storage.enable=true --config local.retention.ms=1000")
    eventually(lambda: expect(release.tool("get-offsets --topic orders --time earliest-local"), "orders:0:1000"))
    release.expect_records(1)


def monitors_and_load_balancers_are_rendered(release):
    values = "monitoring.podMonitor=true,external.type=LoadBalancer,external.host=k{id}.test,external.allowWithoutSasl=true"
    files = f"--set-file=monitoring.alerts={DEPLOY}/prometheus/alerts.yml,monitoring.dashboard={DEPLOY}/grafana/ottla.json"
    release.helm("lint", "--strict", CHART, f"--set={values}", files)
    text = release.helm("template", "ottla", CHART, f"--set={values},external.annotations.name=k{{id}}", files)
    for part in ("kind: PodMonitor", '"alert":"OttlaDown"', "grafana_dashboard", '{"name":"k2"}'):
        assert part in text, f"no {part}"
    native = [it for it in text.split("\n---\n") if "monitoring.coreos.com" not in it]
    release.kubectl("apply", "--dry-run=server", "--filename=-", stdin="\n---\n".join(native))


def in_namespace(test, _cluster):
    release = Release(test.__name__.split("_")[0])
    try:
        test(release)
    finally:
        release.kubectl("delete", "statefulsets,jobs", "--all")


REFUSALS = {
    "replicas=5": "'replicas' not allowed",
    "controllers=2": "must be one of 1, 3, 5",
    "brokers=2": "these pods are the voters",
    "storage.ephemeral=true": "only for a single node",
    "external.type=NodePort": "need each other",
    "external.type=NodePort,external.host=a": "would let anybody in",
    "external.type=LoadBalancer,external.host=a": "needs {id}",
    "tieredStorage.url=s3://a/b": "needs tieredStorage.existingSecret",
    "monitoring.alerts=alerts.yml": "use --set-file",
    "monitoring.dashboard=ottla.json": "use --set-file",
    "env[0].name=KAFKA_LOG_DIRS": "which the chart decides",
    r"settings.authorizer\.class\.name=a": "an authorizer needs",
    "tieredStorage.existingSecret=a": "needs tieredStorage.url",
    "settings.listeners=a": "which the chart decides",
    "settings.num.partitions=6": "escape the dots",
    r"settings.default\.replication\.factor=4": "needs more brokers",
}
for values, words in REFUSALS.items():
    check(f"refusal: {values}", refuses, words, run, "helm", "template", "ottla", CHART, f"--set={values}")
cluster = Shared(lambda: [control_plane.start(), kubelet.start()])
for test in (one_node_takes_free_settings_and_refuses_wrong_ones, scaling_and_rollbacks_keep_the_only_replicas,
             applied_templates_shrink_only_after_the_hook, repairs_pass_while_no_node_runs, monitors_and_load_balancers_are_rendered,
             secured_nodes_serve_outsiders_shrink_roll_and_renew, tiered_records_come_from_the_bucket):
    check(test.__name__, in_namespace, test, cluster)
verdicts.finish()
