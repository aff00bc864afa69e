"""The suite `helm-rendering`."""

import json
import shutil
from functools import partial

import verdicts
import yaml
from charts import CHART, DEPLOY, OLD_CHART, application, new_folder, run
from verdicts import check, check_each, expect

MARK = {"team": "zebra"}
# These turn on every object but the alerts and the dashboard.
ALL_OBJECTS = {
    "rackLabel": "zone",
    "monitoring": {"podMonitor": True},
    "external": {"type": "LoadBalancer", "host": "k{id}.test", "allowWithoutSasl": True, "annotations": {"name": "k{id}"}},
}


def render(values=None, *options, chart=CHART, release="shop"):
    text = run("helm", "template", release, chart, "--values=-", *options, stdin=json.dumps(values or {}))
    return [it for it in yaml.safe_load_all(text) if it]


def refuses(words, *arguments, **options):
    verdicts.detects(partial(render, *arguments, **options), words)()


def of_kind(objects, kind):
    return [it for it in objects if it["kind"] == kind]


def names(objects):
    return sorted((it["kind"], it["metadata"]["name"]) for it in objects)


def pods(values):
    """The pod of a node and that of the hook."""
    objects = render(values)
    return [of_kind(objects, kind)[0]["spec"]["template"] for kind in ("StatefulSet", "Job")]


def expect_apart(objects, clusters):
    """No two objects share a name, and each selector of Ottla's finds only the nodes of its own cluster."""
    expect(names(objects), sorted(set(names(objects))))
    expect(names(of_kind(objects, "StatefulSet")), [("StatefulSet", it) for it in sorted(clusters)])
    labels = {it["metadata"]["name"]: it["spec"]["template"]["metadata"]["labels"] for it in objects if "template" in it.get("spec", {})}
    for it in objects:
        if it["metadata"]["name"] in clusters and (selector := it.get("spec", {}).get("selector")):
            wanted = selector.get("matchLabels", selector).items()
            expect([name for name in labels if wanted <= labels[name].items()], [it["metadata"]["name"]], f"the pods of a {it['kind']}")


def dependency_leaves_the_application_its_names():
    expect_apart(render({"ottla": ALL_OBJECTS}, chart=application()), ["shop-ottla"])
    expect_apart(render(chart=application(), release="ottla-shop"), ["ottla-shop-ottla"])


def aliases_have_their_own_names_and_pods():
    shop = application("ottla", "Audit_Log")
    expect_apart(render({"ottla": ALL_OBJECTS, "Audit_Log": ALL_OBJECTS}, chart=shop), ["shop-ottla", "shop-audit-log"])
    expect_apart(render({"ottla": {"fullnameOverride": "a"}, "Audit_Log": {"nameOverride": "b"}}, chart=shop), ["a", "shop-b"])
    refuses("set fullnameOverride", {"ottla": {"fullnameOverride": "a"}, "Audit_Log": {"fullnameOverride": "a"}}, chart=shop)
    refuses("set nameOverride", {"Audit_Log": {"fullnameOverride": "a", "nameOverride": "ottla"}}, chart=shop)


def long_names_are_cut_and_stay_apart():
    objects = render({"a": ALL_OBJECTS, "b": ALL_OBJECTS}, chart=application("a", "b"), release="x" * 53)
    clusters = [name for _, name in names(of_kind(objects, "StatefulSet"))]
    expect([len(it) for it in clusters], [48, 48])
    expect_apart(objects, clusters)


def names_can_be_chosen():
    expect_apart(render({"nameOverride": "kafka"}), ["shop-kafka"])
    objects = render({"fullnameOverride": "kafka", **ALL_OBJECTS}, release="1.shop")
    expect_apart(objects, ["kafka"])
    expect([it for it in names(objects) if "kafka" not in it[1]], [])
    assert "0@kafka-0.kafka.default.svc:9093" in str(objects)
    refuses("set fullnameOverride", release="1.shop")


def application_can_ask_for_the_name():
    settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "{{ include `ottla.fullname` .Subcharts.kafka }}"}}
    expect(names(of_kind(render(chart=application("kafka", objects=[settings])), "ConfigMap")), [("ConfigMap", "shop-kafka")])


def what_cannot_change_is_as_in_0_4_0():
    def fixed(objects):
        spec = of_kind(objects, "StatefulSet")[0]["spec"]
        old_names = [it for it in names(objects) if it[0] != "NetworkPolicy"]
        return old_names, [spec[key] for key in ("serviceName", "selector", "volumeClaimTemplates", "podManagementPolicy")]

    old = fixed(render(ALL_OBJECTS, chart=OLD_CHART, release="prod"))
    expect(fixed(render({**ALL_OBJECTS, "commonLabels": MARK, "podLabels": MARK}, release="prod")), old)
    old = render({"kafka": ALL_OBJECTS}, chart=application("kafka", chart=OLD_CHART), release="prod")
    new = render({"kafka": {**ALL_OBJECTS, "fullnameOverride": "prod"}}, chart=application("kafka"), release="prod")
    expect(fixed(new), fixed(old))


def defaults_of_0_4_0_suffice():
    """They are all that `helm upgrade --reuse-values` provides."""
    chart = shutil.copytree(CHART, new_folder() / "ottla")
    shutil.copy(OLD_CHART / "values.yaml", chart)
    expect(render(ALL_OBJECTS, chart=chart), render(ALL_OBJECTS))


def labels_and_annotations_arrive_but_leave_the_selectors():
    for it in render({**ALL_OBJECTS, "commonLabels": MARK, "commonAnnotations": MARK}):
        expect([it["metadata"][key]["team"] for key in ("labels", "annotations")], ["zebra", "zebra"], it["kind"])
    expect_apart(render({"commonLabels": {"app.kubernetes.io/name": "a"}, "podLabels": {"app.kubernetes.io/instance": "b"}}), ["shop"])
    hook = {"podLabels": {"mesh": ""}, "podAnnotations": {"mesh": "no"}}
    node, job = (it["metadata"] for it in pods({"commonLabels": MARK, "podLabels": {"mesh": "yes"}, "podAnnotations": MARK, "hook": hook}))
    expect([(it["labels"]["team"], it["labels"]["mesh"]) for it in (node, job)], [("zebra", "yes"), ("zebra", "")])
    expect([node["annotations"], job["annotations"]], [MARK, {"mesh": "no"}])
    objects = render({"serviceAnnotations": MARK, "hook": {"annotations": MARK}, "storage": {"labels": MARK, "annotations": MARK}})
    expect([it["kind"] for it in objects if "team" in it["metadata"].get("annotations", {})], ["Service", "Job"])
    [claim] = of_kind(objects, "StatefulSet")[0]["spec"]["volumeClaimTemplates"]
    expect(claim["metadata"], {"name": "data", "labels": MARK, "annotations": MARK})


def pod_values_arrive():
    shared = {"priorityClassName": "a", "runtimeClassName": "b", "schedulerName": "c", "nodeSelector": MARK, "tolerations": [MARK],
              "dnsConfig": {"searches": ["d"]}, "hostAliases": [{"ip": "192.0.2.9"}], "imagePullSecrets": [{"name": "e"}]}
    own = {"initContainers": [{"name": "f"}], "terminationGracePeriodSeconds": 1000000, "serviceAccountName": "g"}
    container = {"imagePullPolicy": "Always", "containerSecurityContext": {"readOnlyRootFilesystem": False}}
    node, job = (it["spec"] for it in pods({**shared, **own, **container, "sidecars": [{"name": "h"}], "hook": {"resources": MARK}}))
    expect([{key: it[key] for key in shared} for it in (node, job)], [shared, shared])
    expect({key: node[key] for key in own}, own)
    expect([[it["name"] for it in pod["containers"]] for pod in (node, job)], [["ottla", "h"], ["hook"]])
    expect(job["containers"][0]["resources"], MARK)
    rights = {"readOnlyRootFilesystem": False, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    for it in (node["containers"][0], job["containers"][0]):
        expect([it["imagePullPolicy"], it["securityContext"]], ["Always", rights])


def placement_adds_to_the_charts_rules():
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    affinity = {"nodeAffinity": {required: MARK}, "podAntiAffinity": {required: [{"topologyKey": "row"}]}}
    values = {"affinity": affinity, "rackLabel": "zone", "topologySpreadConstraints": [{"topologyKey": "row"}]}
    node, job = (it["spec"] for it in pods(values))
    expect([it["topologyKey"] for it in node["affinity"]["podAntiAffinity"][required]], ["row", "kubernetes.io/hostname"])
    expect([node["affinity"]["nodeAffinity"], job["affinity"]], [{required: MARK}, {"nodeAffinity": {required: MARK}}])
    own = {"app.kubernetes.io/name": "ottla", "app.kubernetes.io/instance": "shop"}
    spread = [(it["topologyKey"], it["labelSelector"]["matchLabels"]) for it in node["topologySpreadConstraints"]]
    expect(spread, [("row", own), ("zone", own), ("zone", own)])
    expect(pods({"affinity": affinity, "onePodPerMachine": False})[0]["spec"]["affinity"], affinity)


def only_the_nodes_wait_for_secrets():
    def references(it):
        if isinstance(it, dict) and "shop-late" in (it.get("name"), it.get("secretName")):
            return [it.get("optional", False)]
        if isinstance(it, dict):
            return references(list(it.values()))
        return [found for part in it for found in references(part)] if isinstance(it, list) else []

    secret, late = {"existingSecret": "{{ .Release.Name }}-late"}, {"name": "shop-late"}
    node, job = pods({
        "tls": secret, "sasl": secret, "tieredStorage": {"url": "s3://a/b", **secret},
        "env": [{"name": key, "valueFrom": {key: {"key": "a", **late}}} for key in ("secretKeyRef", "configMapKeyRef")],
        "envFrom": [{"secretRef": late}, {"configMapRef": late}],
        "volumes": [{"name": "a", "secret": {"secretName": "shop-late"}}, {"name": "b", "configMap": late},
                    {"name": "c", "projected": {"sources": [{"secret": late}, {"configMap": late}]}}],
    })
    expect([references(node), references(job)], [[False] * 12, [True] * 12])
    [job] = of_kind(render({"imagePullSecrets": [late]}), "Job")
    expect(job["metadata"]["annotations"]["helm.sh/hook"], "pre-upgrade,pre-rollback")


def objects_can_be_left_out_and_added():
    extra = [{"kind": "Secret", "metadata": {"name": "{{ .Release.Name }}-a"}}, "kind: ConfigMap\nmetadata: { name: b }"]
    off = {"enabled": False}
    objects = render({"hook": off, "podDisruptionBudget": off, "scaleGuard": False, "serviceAccountName": "a", "extraObjects": extra})
    expect(names(objects), [
        ("ConfigMap", "b"), ("NetworkPolicy", "shop-nodes"), ("Secret", "shop-a"), ("Service", "shop"), ("StatefulSet", "shop"),
    ])


def without_a_login_only_the_namespace_is_admitted_and_only_the_nodes_to_their_ports():
    def rules(objects):
        [policy] = of_kind(objects, "NetworkPolicy")
        return policy["spec"]["ingress"]

    nodes, clients = rules(render())
    for peer, pod in zip(nodes["from"], pods({}), strict=True):
        assert peer["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items(), peer
    expect(clients, {"from": [{"podSelector": {}}], "ports": [{"port": 9092}, {"port": 9664}, {"port": 8081}]})
    expect(rules(yaml.safe_load_all((DEPLOY / "kubernetes/ottla.yaml").read_text()))[1], clients)
    expect(rules(render({**ALL_OBJECTS, "clients": []})), [nodes])
    expect([it["ports"] for it in rules(render(ALL_OBJECTS))[2:]], [[{"port": 9094}], [{"port": 9664}]])
    expect(of_kind(render({"sasl": {"existingSecret": "a"}}), "NetworkPolicy"), [])


def monitors_and_load_balancers_are_rendered():
    files = f"--set-file=monitoring.alerts={DEPLOY}/prometheus/alerts.yml,monitoring.dashboard={DEPLOY}/grafana/ottla.json"
    run("helm", "lint", "--strict", CHART, "--set=monitoring.podMonitor=true", files)
    objects = render(ALL_OBJECTS, files, "--set=monitoring.labels.team=zebra,external.loadBalancerSourceRanges={192.0.2.0/24}")
    expect([it["kind"] for it in objects if "team" in it["metadata"]["labels"]], ["PodMonitor", "PrometheusRule"])
    assert "OttlaDown" in str(of_kind(objects, "PrometheusRule"))
    expect(of_kind(objects, "ConfigMap")[0]["metadata"]["labels"]["grafana_dashboard"], "1")
    last = of_kind(objects, "Service")[-1]
    expect([last["metadata"]["annotations"], last["spec"]["loadBalancerSourceRanges"]], [{"name": "k2"}, ["192.0.2.0/24"]])


def manifest_has_the_charts_probes_and_budget():
    def essence(objects):
        [container] = of_kind(objects, "StatefulSet")[0]["spec"]["template"]["spec"]["containers"]
        budget = of_kind(objects, "PodDisruptionBudget")[0]["spec"]
        return {key: it for key, it in container.items() if key.endswith("Probe")}, {**budget, "selector": None}

    expect(essence(list(yaml.safe_load_all((DEPLOY / "kubernetes/ottla.yaml").read_text()))), essence(render()))


REFUSALS = {
    "replicas=5": "'replicas' not allowed",
    "controllers=2": "must be one of 1, 3, 5",
    "brokers=2": "these pods are the voters",
    "storage.ephemeral=true": "only for a single node",
    "external.type=NodePort": "need each other",
    "external.type=NodePort,external.host=a": "would let anybody in",
    "external.type=LoadBalancer,external.host=a": "needs {id}",
    "external.loadBalancerClass=a": "need external.type=LoadBalancer",
    "serviceAccountName=a,serviceAccountAnnotations.a=b": "only for the chart's own account",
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
    check(f"refusal: {values}", refuses, words, {}, f"--set={values}")
check_each([
    dependency_leaves_the_application_its_names, aliases_have_their_own_names_and_pods, long_names_are_cut_and_stay_apart,
    names_can_be_chosen, application_can_ask_for_the_name, what_cannot_change_is_as_in_0_4_0, defaults_of_0_4_0_suffice,
    labels_and_annotations_arrive_but_leave_the_selectors, pod_values_arrive, placement_adds_to_the_charts_rules,
    only_the_nodes_wait_for_secrets, objects_can_be_left_out_and_added, monitors_and_load_balancers_are_rendered,
    manifest_has_the_charts_probes_and_budget, without_a_login_only_the_namespace_is_admitted_and_only_the_nodes_to_their_ports,
])
verdicts.finish()
