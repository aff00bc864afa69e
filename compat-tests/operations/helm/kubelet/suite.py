"""The suite `helm`. The first word of a test's name is its namespace."""

import json
import re
import ssl
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import verdicts
from charts import DEPLOY, OLD_CHART, application, new_folder, run
from release import ONE_NODE, RECORDS, SMALL, TIMEOUT, Cluster, Release, eventually, refuses, secret
from verdicts import expect

# The machine's address, which `cluster` also names outside.test.
HOST = "192.0.2.1"
ZONE = "topology.kubernetes.io/zone"
SOLE_REPLICAS = "--partitions 12 --replication-factor 1 --config min.insync.replicas=1"
SHORT_LAG = {**SMALL, "settings": {"replica.lag.time.max.ms": 10000}}
# They mostly wait.
TESTS_AT_ONCE = 4


def installed(release, values, *options):
    release.install(values, "--wait", *options)
    cluster = Cluster(release)
    cluster.await_brokers(values.get("brokers", 3))
    return cluster


def certificate(folder, hosts):
    """Returns the content of a TLS Secret. All certificates of a folder have the same CA."""
    request = "openssl req -x509 -nodes -newkey rsa:2048 -keyout {0}/{1}.key -out {0}/{1}.crt -subj /CN={1}"
    if not (folder / "ca.crt").exists():
        run(*request.format(folder, "ca").split())
    signature = f"-CA {folder}/ca.crt -CAkey {folder}/ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName={hosts}"
    run(*request.format(folder, "tls").split(), *signature.split())
    return {key: (folder / key).read_text() for key in ("tls.key", "tls.crt", "ca.crt")}


def one_node_checks_its_settings_and_can_always_be_evicted(release):
    values = {**ONE_NODE, "storage": {"ephemeral": True}}
    refuses("num.partitons", release.install, {**values, "settings": {"num.partitons": 2}})
    release.helm("uninstall", "ottla")
    cluster = installed(release, {**values, "settings": {"log.retention.ms": 6048000000, "auto.create.topics.enable": False}})
    cluster.fill()
    cluster.expect_records(1)
    settings = cluster.tool("configs --describe --broker 0 --all").split()
    expect({"log.retention.ms=6048000000", "auto.create.topics.enable=false"} - set(settings), set())
    refuses("controllers cannot change from 1 to 3", release.upgrade, brokers=3, controllers=3, storage={"ephemeral": False})
    eventually(partial(cluster.expect_evictable, [0]))
    release.upgrade(settings={"num.partitons": 2}, hook={"enabled": False})
    eventually(lambda: expect("num.partitons" in release.kubectl("logs", "ottla-0"), True, "the reason of the crash"))
    eventually(lambda: expect([it["status"]["phase"] for it in cluster.pods()], ["Running"]))
    cluster.evict(0)


def upgrade_from_0_4_0_and_a_lost_volume_lose_no_record(release):
    release.install(SMALL, "--wait", chart=OLD_CHART)
    cluster = Cluster(release)
    cluster.await_brokers(3)
    cluster.fill("--partitions 6")
    old_pods, claims = cluster.uids(), release.names("persistentvolumeclaims")
    with cluster.load():
        release.upgrade("--wait", commonLabels={"team": "zebra"})
        cluster.expect_records(3)
        expect([set(old_pods) & set(cluster.uids()), release.names("persistentvolumeclaims")], [set(), claims], "old pods and claims")
        old_volume = release.get("pvc/data-ottla-1")["spec"]["volumeName"]
        release.kubectl("delete", "pvc/data-ottla-1", "--wait=false")
        cluster.delete_pods("ottla-1")
        cluster.expect_records(3)
        assert release.get("pvc/data-ottla-1")["spec"]["volumeName"] != old_volume
        cluster.expect_isr("orders", [0, 1, 2])
        cluster.delete_pods("--selector=app.kubernetes.io/name=ottla,app.kubernetes.io/instance=ottla")
        cluster.expect_records(3)


def old_dependency_keeps_its_name_and_gets_a_sibling(release):
    release.name = "prod"
    release.install({"kafka": ONE_NODE}, "--wait", chart=application("kafka", chart=OLD_CHART))
    cluster, shop, both = Cluster(release, "prod"), application("kafka"), application("kafka", "audit")
    cluster.await_brokers(1)
    cluster.fill()
    # Argo CD renders without a cluster, and applies the hook first.
    hook = release.helm("template", "prod", shop, "--values=-", "--show-only=charts/kafka/templates/hook.yaml",
                        stdin=json.dumps({"kafka": ONE_NODE}))
    release.kubectl("apply", "--filename=-", stdin=hook)
    eventually(lambda: expect("set fullnameOverride=prod" in release.hook_log(), True, "the hook's advice"))
    refuses("two copies of the chart have the name prod", release.upgrade, chart=both, audit=ONE_NODE)
    release.upgrade("--wait", chart=shop)
    cluster.expect_records(1)
    release.helm("upgrade", "prod", both, "--values=-", "--wait", TIMEOUT, stdin=json.dumps({"kafka": ONE_NODE, "audit": ONE_NODE}))
    expect(release.names("statefulsets"), ["prod", "prod-audit"])
    cluster.expect_records(1)


def dependencies_start_with_the_secrets_of_their_release(release):
    release.name, folder = "shop", new_folder()
    tls = certificate(folder, "DNS:*.shop-audit.dependencies.svc,DNS:shop-audit.dependencies.svc")
    objects = [secret("shop-tls", tls), secret("shop-users", {"users": "admin:secret"}), secret("shop-settings", {"partitions": "7"}),
               {**secret("shop-pull", {".dockerconfigjson": "{}"}), "type": "kubernetes.io/dockerconfigjson"}]
    shop = application("ottla", "audit", objects=objects)
    audit = {
        **ONE_NODE, "tls": {"existingSecret": "{{ .Release.Name }}-tls"}, "sasl": {"existingSecret": "shop-users"},
        "volumes": [{"name": "more", "secret": {"secretName": "shop-settings"}}], "volumeMounts": [{"name": "more", "mountPath": "/more"}],
        "settings": {"config.providers": "dir", "num.partitions": "${dir:/more:partitions}",
                     "config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider"},
    }
    release.install({"ottla": {**SMALL, "imagePullSecrets": [{"name": "shop-pull"}]}, "audit": audit}, "--wait", chart=shop)
    expect(release.names("services"), ["shop", "shop-audit", "shop-ottla"])
    plain, secured = Cluster(release, "shop-ottla"), Cluster(release, "shop-audit")
    login = f"security.protocol=SASL_SSL ssl.ca.location={folder}/ca.crt sasl.mechanism=PLAIN sasl.username=admin sasl.password=secret"
    secured.client += [f"-X{it}" for it in login.split()]
    for cluster, brokers in ((plain, 3), (secured, 1)):
        cluster.await_brokers(brokers)
        cluster.fill()
        cluster.expect_records(brokers)
    expect(len(secured.partitions("orders")), 7)
    refuses("num.partitons", release.upgrade, chart=shop, audit={"settings": {"num.partitons": 2}})
    release.helm("uninstall", "shop", "--wait", TIMEOUT)


def drain_waits_for_the_last_spare_replica(release):
    cluster = installed(release, SHORT_LAG)
    cluster.fill("--replica-assignment 0:2 --config min.insync.replicas=2", topic="scarce")
    cluster.block(2)
    # Any restart interrupts this topic, so waiting would not help it.
    cluster.kcat("-P", "-t", "scarce", "-Xacks=1", stdin="more\n")
    eventually(partial(cluster.expect_isr, "scarce", [0]))
    release.kubectl("exec", "ottla-2", "--", "curl", "-fsS", "localhost:9664/health?in_sync")
    eventually(partial(cluster.expect_evictable, [0, 1, 2]))
    with cluster.load("--replica-assignment 0:1:2"):
        eventually(partial(cluster.expect_evictable, [2]))
        cluster.expect_isr("load", [0, 1])
        release.kubectl("exec", "ottla-2", "--", "curl", "-fsS", "localhost:9664/health")
        release.upgrade(commonAnnotations={"team": "zebra"})
        refuses("not ready", release.upgrade, "--wait", "--no-hooks", "--timeout=10s")
        cluster.evict(2)
        for index in (1, 0):
            eventually(partial(cluster.evict, index))
            expect({0, 1, 2} - {index} - {it["id"] for it in cluster.partitions("load")[0]["isrs"]}, set(), "the others outside the ISR")
        cluster.await_brokers(3)


def isolated_pod_holds_back_a_drain(release):
    cluster = installed(release, SHORT_LAG)
    cluster.fill("--replica-assignment 0:1:2")
    for chain in ("OUTPUT", "INPUT"):
        cluster.block(2, "9091:9093", chain)
    eventually(partial(cluster.expect_evictable, [2]))
    cluster.evict(2)
    cluster.expect_records(3)


def lagging_pods_serve_clients_stop_a_rollout_and_can_be_evicted(release):
    cluster, replicas = installed(release, {**SHORT_LAG, "brokers": 4}), "--replica-assignment 1:2:0,1:2:3"
    cluster.fill(replicas)
    with cluster.load(replicas):
        cluster.block(0)
        cluster.block(3)
        eventually(partial(cluster.expect_ready, [1, 2]))
        eventually(partial(cluster.expect_evictable, [0, 3]))
        for server in (cluster.bootstrap, f"ottla-0.{cluster.bootstrap}", f"ottla-3.{cluster.bootstrap}"):
            assert sorted(cluster.kcat("-C", "-t", "orders", "-e", "-b", server).split()) == RECORDS
        old_pods = cluster.uids()
        release.upgrade(podAnnotations={"round": "2"})
        eventually(lambda: expect(len(cluster.partitions("load")[1]["isrs"]), 3, "the ISR with the first new pod"))
        refuses("timed out", release.kubectl, "wait", "pod/ottla-3", "--for=condition=Ready", "--timeout=15s")
        expect(cluster.uids()[:3], old_pods[:3], "the pods that the rollout must not have reached")
        cluster.evict(0)
        cluster.expect_records(4)
        expect(set(old_pods) & set(cluster.uids()), set(), "the pods that were not replaced")


def manifest_runs_and_holds_back_a_drain(release):
    manifest = release.kubectl("create", "--dry-run=client", "--output=jsonpath={@}{'\\n'}", f"--filename={DEPLOY}/kubernetes/ottla.yaml")
    *others, nodes = map(json.loads, manifest.splitlines())
    pod = nodes["spec"]["template"]["spec"]
    del pod["affinity"]
    [container] = pod["containers"]
    container["resources"].update(SMALL["resources"])
    container["startupProbe"]["initialDelaySeconds"] = SMALL["startupDelaySeconds"]
    container["env"].append({"name": "KAFKA_REPLICA_LAG_TIME_MAX_MS", "value": "10000"})
    release.apply(*others, nodes)
    cluster = Cluster(release)
    cluster.tool_options = ["--bootstrap-server", cluster.bootstrap]
    cluster.await_brokers(3)
    with cluster.load("--replica-assignment 0:1:2"):
        cluster.block(2, port=9092)
        eventually(partial(cluster.expect_evictable, [2]))
        cluster.evict(2)
        eventually(partial(cluster.expect_evictable, [0, 1, 2]))
        cluster.expect_isr("load", [0, 1, 2])


def scaling_and_rollbacks_keep_the_only_replicas(release):
    settings = {"ottla.balancer.delay.ms": 1000, "ottla.balancer.disk.free.percent": 0}
    # The hook must not take this label for the StatefulSet's field.
    cluster = installed(release, {**SMALL, "rackLabel": ZONE, "balancer": True, "settings": settings, "commonLabels": {"replicas": "9x"}})
    voters = cluster.uids()
    expect(re.findall(r"rack: (\w+)", cluster.tool("broker-api-versions")), ["a", "a", "a"])
    cluster.fill(SOLE_REPLICAS)
    with cluster.load():
        release.upgrade("--wait", brokers=5)
        cluster.expect_records(5)
        cluster.tool("topics --create --topic wide --replication-factor 5")
        refuses("cannot be retired", release.upgrade, brokers=3)
        refuses("not retired yet", release.upgrade, "--no-hooks", brokers=3)
        refuses("not retired yet", release.kubectl, "scale", "statefulset/ottla", "--replicas=4")
        cluster.tool("topics --delete --topic wide")
        release.helm("rollback", "ottla", "1", TIMEOUT)
        cluster.expect_records(3)
        release.upgrade(brokers=4)
        cluster.expect_records(4)
    expect(cluster.uids()[:3], voters, "the voters' pods")


def applied_templates_shrink_only_after_the_hook(release):
    cluster = Cluster(release)
    release.apply_template({**SMALL, "brokers": 4})
    cluster.await_brokers(4)
    cluster.fill(SOLE_REPLICAS)
    refuses("not retired yet", release.apply_template, SMALL)
    release.kubectl("wait", "job/ottla-hook", "--for=condition=Complete", TIMEOUT)
    release.apply_template(SMALL)
    cluster.expect_records(3)
    refuses("is invalid", release.apply_template, ONE_NODE)
    eventually(lambda: expect(release.hook_log(), "error: controllers cannot change from 3 to 1"))


def repairs_pass_while_no_node_runs(release):
    cluster = Cluster(release)
    release.install({**SMALL, "brokers": 4, "resources": {"requests": {"cpu": "1000"}}})
    refuses("cannot be retired", release.upgrade, brokers=3)
    release.upgrade(**SMALL)
    cluster.delete_pods("--selector=app.kubernetes.io/name=ottla")
    cluster.await_brokers(4)
    cluster.fill(SOLE_REPLICAS)
    # The fifth broker gets no volume, so it never starts.
    claim = {"storageClassName": "missing", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    release.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-ottla-4"}, "spec": claim})
    release.upgrade(brokers=5)
    release.upgrade(brokers=3, retireArguments="--throttle 50000000")
    cluster.expect_records(3)


def secured_nodes_serve_outsiders_shrink_roll_and_renew(release):
    folder, hosts = new_folder(), "DNS:*.ottla.secured.svc,DNS:ottla.secured.svc,DNS:outside.test"
    release.apply(secret("tls", certificate(folder, hosts)), secret("users", {"users": r"""node:a\,b"c\\d\e $f:',shop:secret"""}))
    release.install({
        **SMALL, "brokers": 4, "tls": {"existingSecret": "tls"}, "sasl": {"existingSecret": "users"},
        "external": {"type": "NodePort", "host": "outside.test"},
        "settings": {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"},
        # OpenShift picks such ids.
        "podSecurityContext": {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680000},
    })
    cluster = Cluster(release)
    login = f"security.protocol=SASL_SSL ssl.ca.location={folder}/ca.crt sasl.mechanism=PLAIN sasl.username=shop sasl.password=secret"
    cluster.client = ["-b", "outside.test:30092", *(f"-X{it}" for it in login.split())]
    cluster.await_brokers(4)
    expect({it["name"] for it in json.loads(cluster.kcat("-LJ"))["brokers"]}, {f"outside.test:{30092 + it}" for it in range(4)})
    cluster.tool("acls --add --allow-principal User:shop --producer --consumer --topic orders --group shop")
    cluster.fill("--partitions 8")
    eventually(partial(refuses, "Authentication failed", cluster.kcat, "-L", "-m3", "-Xsasl.password=wrong"))
    for port in (9091, 9093):
        eventually(partial(refuses, "certificate required", cluster.kcat, "-L", "-m3", "-b", f"ottla-0.ottla.secured.svc:{port}"))
    old_pods = cluster.uids()
    release.upgrade(brokers=3, settings={"num.partitions": 2})
    cluster.expect_records(3)
    expect(set(old_pods) & set(cluster.uids()), set(), "the pods that were not replaced")
    renewal = certificate(folder, hosts)
    release.apply(secret("tls", renewal))
    eventually(lambda: expect(ssl.get_server_certificate(("outside.test", 30092), timeout=30), renewal["tls.crt"]))


def tiered_records_come_from_the_bucket(release):
    keys = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test-secret"}
    # SeaweedFS has sockets in /tmp, which another run must not share.
    server = f"mount -t tmpfs tmpfs /tmp && exec weed server -dir=/tmp -ip={HOST} -master.telemetry=false -volume.max=30 -s3"
    with (new_folder() / "seaweedfs.log").open("w") as log:
        store = subprocess.Popen(["env", *map("=".join, keys.items()), "unshare", "--mount", "sh", "-c", server], stdout=log, stderr=log)
    put = ["curl", "-fsS", "-XPUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "-utest:test-secret", "-Hx-amz-content-sha256: UNSIGNED-PAYLOAD"]
    eventually(lambda: run(*put, f"http://{HOST}:8333/logs"))
    cluster = installed(release, {
        **ONE_NODE, "settings": {"remote.log.manager.task.interval.ms": 1000}, "extraObjects": [secret("keys", keys)],
        "tieredStorage": {"url": "s3://logs/test", "region": "us-east-1", "endpoint": f"http://{HOST}:8333", "existingSecret": "keys"},
    })
    cluster.fill("--config remote.storage.enable=true --config local.retention.ms=1000")
    eventually(lambda: expect(cluster.tool("get-offsets --topic orders --time earliest-local"), "orders:0:1000"))
    cluster.expect_records(1)
    eventually(lambda: expect("orders" in release.kubectl(*"exec ottla-0 -- ottla tools bucket list".split()), True))
    store.kill()


def voters_are_spread_over_racks_and_pods_over_machines(release):
    """These machines are only objects, so their pods never start. A taint keeps the other tests' pods away."""
    machines = [f"{rack}-{number}" for rack in "xyz" for number in (1, 2)]
    volume = {"storageClassName": "unreal", "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/no"}}
    machine = {"spec": {"taints": [{"key": "unreal", "effect": "NoSchedule"}]},
               "status": {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "9"}}}
    for name in machines:
        labels = {"kubernetes.io/hostname": name, "rack": name[0], "unreal": "true"}
        release.apply(
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": volume},
            {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}, **machine},
        )
    terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "unreal", "operator": "Exists"}]}]}
    release.install({
        "brokers": 5, "rackLabel": "rack", "storage": {"className": "unreal"}, "hook": {"enabled": False},
        "tolerations": [{"operator": "Exists"}], "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}},
        "external": {"type": "LoadBalancer", "host": "k{id}.test", "allowWithoutSasl": True, "loadBalancerSourceRanges": ["192.0.2.0/24"]},
    })

    def attempt():
        places = [it["spec"].get("nodeName", "?") for it in Cluster(release).pods()]
        expect([sorted(it[0] for it in places[:3]), len(set(places) & set(machines))], [["x", "y", "z"], 5], "racks and machines")

    eventually(attempt)


def in_namespace(test):
    release = Release(test.__name__.split("_")[0])
    try:
        test(release)
    except Exception:
        sys.stderr.write(release.kubectl("get", "pods,poddisruptionbudgets,events"))
        raise
    finally:
        release.kubectl("delete", "statefulsets,jobs", "--all")


with ThreadPoolExecutor(TESTS_AT_ONCE) as pool:
    for test in (
        scaling_and_rollbacks_keep_the_only_replicas, upgrade_from_0_4_0_and_a_lost_volume_lose_no_record,
        drain_waits_for_the_last_spare_replica, secured_nodes_serve_outsiders_shrink_roll_and_renew, repairs_pass_while_no_node_runs,
        lagging_pods_serve_clients_stop_a_rollout_and_can_be_evicted, old_dependency_keeps_its_name_and_gets_a_sibling,
        dependencies_start_with_the_secrets_of_their_release, applied_templates_shrink_only_after_the_hook,
        manifest_runs_and_holds_back_a_drain, one_node_checks_its_settings_and_can_always_be_evicted, tiered_records_come_from_the_bucket,
        voters_are_spread_over_racks_and_pods_over_machines, isolated_pod_holds_back_a_drain,
    ):
        pool.submit(verdicts.check, test.__name__, in_namespace, test)
verdicts.finish()
