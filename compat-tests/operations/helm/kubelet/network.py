"""network.py ADDRESS : stands in for CoreDNS and for kube-proxy's node ports, from the EndpointSlices. It forwards no query."""

import contextlib
import json
import socket
import ssl
import struct
import sys
import threading
import time
import urllib.request

HOST = sys.argv[1]
# Like CoreDNS, which by default takes 30 s, this repeats an answer or a denial for a while.
CACHE_SECONDS = 3
# Kubernetes' objects, by their kind and then their uid.
objects = {"services": {}, "endpointslices": {}}


def in_thread(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def watch(group, kind):
    url = f"https://{HOST}/{group}/{kind}?watch=1&resourceVersion=0"
    request = urllib.request.Request(url, headers={"Authorization": "Bearer admin"})
    while True:
        try:
            for line in urllib.request.urlopen(request, context=ssl.create_default_context(cafile="ca.crt")):
                event = json.loads(line)
                objects[kind][event["object"]["metadata"].get("uid")] = event["object"] if event["type"] in ("ADDED", "MODIFIED") else None
        except OSError as error:
            print(error)
        time.sleep(1)


def listed(kind):
    return filter(None, list(objects[kind].values()))


def addresses(name):
    """Those of a Service's pods, or of one of them."""
    for it in listed("endpointslices"):
        service = f"{it['metadata']['labels']['kubernetes.io/service-name']}.{it['metadata']['namespace']}.svc.cluster.local"
        for endpoint in it.get("endpoints") or []:
            if endpoint["conditions"].get("ready") and name in (service, f"{endpoint.get('hostname')}.{service}"):
                yield from endpoint["addresses"]


def serve_names():
    server, cache = socket.socket(type=socket.SOCK_DGRAM), {}
    server.bind((HOST, 53))
    while True:
        query, peer = server.recvfrom(512)
        at, labels = 12, []
        while query[at]:
            labels.append(query[at + 1 : at + 1 + query[at]].decode().lower())
            at += 1 + query[at]
        name, is_type_a = ".".join(labels), query[at + 2] == 1
        if name not in cache or time.monotonic() > cache[name][0]:
            cache[name] = time.monotonic() + CACHE_SECONDS, list(addresses(name))
        found = cache[name][1]
        records = [b"\xc0\x0c" + struct.pack(">HHIH", 1, 1, CACHE_SECONDS, 4) + socket.inet_aton(it) for it in found if is_type_a]
        header = query[:2] + struct.pack(">5H", 0x8580 if found else 0x8583, 1, len(records), 0, 0)
        with contextlib.suppress(OSError):
            server.sendto(header + query[12 : at + 5] + b"".join(records), peer)


def node_ports():
    """Maps each to its Service's name and the pod's port."""
    return {
        port["nodePort"]: (f"{it['metadata']['name']}.{it['metadata']['namespace']}.svc.cluster.local", port["targetPort"])
        for it in listed("services")
        for port in it["spec"].get("ports", [])
        if "nodePort" in port
    }


def copy(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def forward(client, node_port):
    with client, contextlib.suppress(OSError, KeyError, StopIteration):
        name, port = node_ports()[node_port]
        with socket.create_connection((next(addresses(name)), port)) as pod:
            in_thread(copy, client, pod)
            copy(pod, client)


def serve_node_port(port):
    server = socket.create_server((HOST, port))
    while True:
        in_thread(forward, server.accept()[0], port)


in_thread(watch, "api/v1", "services")
in_thread(watch, "apis/discovery.k8s.io/v1", "endpointslices")
in_thread(serve_names)
open_ports = set()
while True:
    for new_port in node_ports().keys() - open_ports:
        open_ports.add(new_port)
        in_thread(serve_node_port, new_port)
    time.sleep(0.5)
