"""Kubernetes' real control plane in the engine's namespaces, with machines and volumes that exist only as its objects."""

import json
import os
import ssl
import subprocess
import urllib.request
from pathlib import Path

from podman import host_folder, run
from verdicts import eventually

HOME = host_folder(0)
# An address reserved for documentation. It becomes one of the namespace's own, which the containers can reach.
HOST = "192.0.2.1"
ZONE = "topology.kubernetes.io/zone"
MACHINES = ["a-1", "a-2", "a-3", "b-1", "b-2", "b-3", "c-1", "c-2", "c-3"]


def certificate(name, hosts):
    """Returns the content of a TLS Secret."""
    request = "openssl req -x509 -nodes -newkey rsa:2048 -keyout {0}.key -out {0}.crt -subj /CN={0}"
    if not Path("ca.crt").exists():
        run(*request.format("ca").split())
    run(*f"{request.format(name)} -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName={hosts}".split())
    return {key: Path(key.replace("tls", name)).read_text() for key in ("tls.key", "tls.crt", "ca.crt")}


def api(path, method="GET", body=None):
    kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": "Bearer admin", "Content-Type": kind}
    request = urllib.request.Request(f"https://{HOST}/{path}", body and json.dumps(body).encode(), headers, method=method)
    with urllib.request.urlopen(request, context=ssl.create_default_context(cafile="ca.crt"), timeout=60) as response:
        return json.load(response)


def create(path, name, labels=None, **fields):
    api(f"api/v1/{path}", "POST", {"metadata": {"name": name, "labels": labels}, **fields})


def spawn(name, *command):
    """The process ends with the engine."""
    with open(f"{name}.log", "w") as log:
        subprocess.Popen(command, stdout=log, stderr=log)


def start():
    run("ip", "address", "add", f"{HOST}/32", "dev", "lo")
    certificate("api", f"IP:{HOST},DNS:kubernetes.default.svc")
    Path("tokens").write_text("admin,admin,admin,system:masters\n")
    run("kubectl", "config", "set-cluster", "test", f"--server=https://{HOST}", "--certificate-authority=ca.crt")
    run("kubectl", "config", "set-credentials", "admin", "--token=admin")
    run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
    run("kubectl", "config", "use-context", "test")
    spawn("etcd", "etcd", "--data-dir=/dev/shm/etcd")
    spawn("api", *f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address={HOST} --advertise-address={HOST} --secure-port=443
        --tls-cert-file=api.crt --tls-private-key-file=api.key --token-auth-file=tokens --authorization-mode=RBAC
        --service-account-issuer=test --service-account-key-file=api.key --service-account-signing-key-file=api.key
        --service-cluster-ip-range=198.51.100.0/24 --disable-admission-plugins=TaintNodesByCondition""".split())
    eventually(lambda: run("kubectl", "get", "--raw=/readyz"), pause_seconds=1)
    options = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
    spawn("scheduler", "kube-scheduler", *options)
    # The machines send no heartbeats.
    spawn("manager", "kube-controller-manager", *options, "--controllers=*,-node-lifecycle-controller", "--flex-volume-plugin-dir=plugins")
    capacity = {"cpu": "8", "memory": "32Gi", "pods": "100"}
    for name in MACHINES:
        create("nodes", name, {"kubernetes.io/hostname": name, ZONE: name[0]}, status={"capacity": capacity})
    volume = {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
    for number in range(40):
        create("persistentvolumes", f"volume-{number}", spec=volume)


os.chdir(HOME)
os.environ.update(KUBECONFIG=f"{HOME}/kubeconfig", HOME=str(HOME), NO_PROXY="*", no_proxy="*")
