"""A stand-in for the kubelets, the cluster's DNS and the node ports. It runs each scheduled pod as a container of podman."""

import contextlib
import itertools
import os
import subprocess
import threading
import time
import urllib.request
from base64 import b64decode
from pathlib import Path

from control_plane import HOME, HOST, api
from podman import NETWORK, podman

SUBNET = "203.0.113"
# The pods that Kubernetes has scheduled, by their uid.
pods = {}
addresses = (f"{SUBNET}.{number}" for number in itertools.count(2))


class Pod:
    def __init__(self, state):
        self.metadata, self.spec = state["metadata"], state["spec"]
        self.uid, self.namespace = self.metadata["uid"], f"api/v1/namespaces/{self.metadata['namespace']}"
        self.path = f"{self.namespace}/pods/{self.metadata['name']}"
        [self.container] = self.spec["containers"]
        self.log = HOME / f"{self.metadata['namespace']}-{self.metadata['name']}-{self.uid}.log"
        self.address, self.process, self.has_started, self.status = next(addresses), None, False, None

    def secret(self, name):
        return {key: b64decode(value).decode() for key, value in api(f"{self.namespace}/secrets/{name}")["data"].items()}

    def variable(self, entry):
        match entry.get("valueFrom"):
            case {"secretKeyRef": {"name": name, "key": key}}:
                return self.secret(name)[key]
            case {"fieldRef": {"fieldPath": path}}:
                return self.spec["nodeName"] if path == "spec.nodeName" else self.metadata["labels"][path.split("'")[1]]
        return entry.get("value", "")

    def write_volume(self, name):
        [volume] = [it for it in self.spec["volumes"] if it["name"] == name]
        folder = HOME / self.metadata["namespace"] / volume.get("persistentVolumeClaim", {}).get("claimName", f"{self.uid}-{name}")
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        files = self.secret(volume["secret"]["secretName"]) if "secret" in volume else {}
        if "projected" in volume:
            request = api(f"{self.namespace}/serviceaccounts/{self.spec['serviceAccountName']}/token", "POST", {"spec": {}})
            files = {"token": request["status"]["token"], "ca.crt": Path("ca.crt").read_text()}
        for key, text in files.items():
            (folder / key).write_text(text)
        return folder

    def start(self):
        options = f"""--rm --name={self.uid} --network={NETWORK} --ip={self.address} --no-hosts --volume=/etc/hosts:/etc/hosts:ro
            --no-healthcheck --entrypoint= --read-only --read-only-tmpfs=false --cap-drop=ALL --security-opt=no-new-privileges""".split()
        options += ["--user={runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])]
        options += [f"--env={it['name']}={self.variable(it)}" for it in self.container["env"]]
        options += [f"--volume={self.write_volume(it['name'])}:{it['mountPath']}" for it in self.container["volumeMounts"]]
        for service in (it["spec"] for it in api(f"{self.namespace}/services")["items"]):
            if service["type"] == "NodePort" and service["selector"].items() <= self.metadata["labels"].items():
                options += ["--publish={nodePort}:{targetPort}".format(**it) for it in service["ports"]]
        command = self.container["command"] + self.container["args"]
        for reference in ["$$", *(f"$({it['name']})" for it in self.container["env"])]:
            assert reference not in str(command), f"a kubelet would replace {reference}"
        with self.log.open("a") as log:
            self.process = subprocess.Popen(["podman", "run", *options, self.container["image"], *command], stdout=log, stderr=log)
        self.has_started = False

    def passes(self, probe):
        request = self.container[probe]["httpGet"]
        [port] = [it["containerPort"] for it in self.container["ports"] if it["name"] == request["port"]]
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{self.address}:{port}{request['path']}", timeout=2):
            return True
        return False

    def report(self, phase, is_ready=False):
        status = {"phase": phase, "podIP": self.address, "conditions": [{"type": "Ready", "status": str(is_ready)}]}
        if status != self.status:
            api(f"{self.path}/status", "PATCH", {"status": status})
            self.status = status

    def update(self, state):
        is_running = self.process and self.process.poll() is None
        if "deletionTimestamp" in state["metadata"]:
            if is_running:
                subprocess.run(["podman", "stop", "--ignore", "--time=120", self.uid], capture_output=True)
            else:
                api(self.path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
        elif self.process and self.spec["restartPolicy"] == "Never":
            self.report({None: "Running", 0: "Succeeded"}.get(self.process.returncode, "Failed"))
        elif is_running:
            self.has_started = self.has_started or self.passes("startupProbe")
            self.report("Running", self.has_started and self.passes("readinessProbe") and self.passes("livenessProbe"))
        else:
            self.report("Running")
            self.start()


def write_hosts():
    lines = ["127.0.0.1 localhost", f"{HOST} kubernetes.default.svc outside.test"]
    for group in api("apis/discovery.k8s.io/v1/endpointslices")["items"]:
        service = f"{group['metadata']['labels']['kubernetes.io/service-name']}.{group['metadata']['namespace']}.svc"
        endpoints = [it for it in group["endpoints"] or [] if it["conditions"]["ready"] and "hostname" in it]
        lines += [f"{it['addresses'][0]} {it['hostname']}.{service} {service}" for it in endpoints]
    # This file is the engine's own. It is padded, because a reader must never find it truncated.
    with open("/etc/hosts", "r+") as hosts:
        hosts.write("\n".join(lines).ljust(4000, "\n"))


def serve():
    while True:
        time.sleep(0.5)
        with contextlib.suppress(OSError):
            write_hosts()
            for state in api("api/v1/pods?fieldSelector=spec.nodeName!=")["items"]:
                if (uid := state["metadata"]["uid"]) not in pods:
                    pods[uid] = Pod(state)
                # The pod or its Secret may be gone.
                with contextlib.suppress(OSError):
                    pods[uid].update(state)


def start():
    podman("network", "create", "--disable-dns", f"--subnet={SUBNET}.0/24", NETWORK)
    threading.Thread(target=serve, daemon=True).start()
