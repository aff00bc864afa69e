"""`--brokers 3` in one container."""

import subprocess

from clients import equal, exchange, metadata
from compose_files import leaders
from podman import podman, start, variables


def check_local_cluster() -> None:
    ports = [f"--publish={port}:{port}" for port in (9093, 9094, 9664)]
    settings = variables(
        OTTLA_BROKERS="3", OTTLA_TOPICS="orders:6", KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS="0"
    )
    kafka = start(*ports, *settings)
    equal(sorted(it["name"] for it in metadata()["brokers"]), [f"localhost:{9092 + n}" for n in range(3)])
    equal(leaders("orders"), {1, 2, 3})
    exchange()
    url = "http://127.0.0.1:9664/nodes/1/stop"
    post = f"curl -s --noproxy '*' -o /dev/null -w %{{http_code}} -X POST {url}"
    equal(subprocess.getoutput(post), "403")
    equal(kafka.shell(post), "200")
    podman("exec", kafka.name, "ottla", "healthcheck")
    kafka.stop()
