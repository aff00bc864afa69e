"""starter.py IMAGE default|kraft[-sasl]|redpanda [NAME=VALUE]...: a starter (see ../modules.py) for Python."""

import sys

from testcontainers.community.kafka import KafkaContainer, RedpandaContainer
from testcontainers.core.network import Network

image, mode, *variables = sys.argv[1:]
options = {"listener_name": "APP", "security_protocol": "SASL_PLAINTEXT"} if mode.endswith("-sasl") else {}
with Network() as network:
    module = RedpandaContainer if mode == "redpanda" else KafkaContainer
    kafka = module(image, **options).with_network(network).with_network_aliases("kafka")
    for variable in variables:
        kafka.with_env(*variable.split("=", 1))
    with kafka.with_kraft() if mode.startswith("kraft") else kafka:
        print("STARTED", kafka.get_bootstrap_server(), flush=True)
        sys.stdin.read()
