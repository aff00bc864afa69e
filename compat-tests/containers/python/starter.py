"""starter.py IMAGE default|kraft: a starter (see ../modules.py) for Testcontainers for Python."""

import sys

from testcontainers.community.kafka import KafkaContainer
from testcontainers.core.network import Network

image, mode = sys.argv[1:]
with Network() as network:
    kafka = KafkaContainer(image).with_network(network).with_network_aliases("kafka")
    with kafka.with_kraft() if mode == "kraft" else kafka:
        print("STARTED", kafka.get_bootstrap_server(), flush=True)
        sys.stdin.read()
