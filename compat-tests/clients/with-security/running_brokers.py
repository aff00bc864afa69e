"""A plugin for pytest. Where kafka-python's tests would start a broker, they get the listener of a running one."""

import os
import sys
from unittest.mock import Mock

# The source archive lacks this module, which starts and stops processes.
sys.modules["test.service"] = Mock()

from test.integration.fixtures import Fixture, KafkaFixture  # noqa: E402

new_fixture = KafkaFixture.instance


def instance(broker_id, transport="PLAINTEXT", **options):
    host, port = os.environ["AUTHORIZING_BROKER" if transport == "PLAINTEXT" else f"{transport}_LISTENER"].split(":")
    fixture = new_fixture(broker_id, host=host, port=int(port), external=True, transport=transport, **options)
    fixture.ssl_dir = os.environ["KEYS"]
    return fixture


KafkaFixture.instance = staticmethod(instance)
KafkaFixture.broker_user, KafkaFixture.broker_password = os.environ["LOGIN_USER"], os.environ["LOGIN_PASSWORD"]
# A test looks for its topic with Kafka's tool. That goes without a login, whose template the archive lacks too, and
# without the directory for logs that only a started broker has.
KafkaFixture._cli_connect_args = lambda _: ["--bootstrap-server", os.environ["PLAINTEXT_LISTENER"]]
KafkaFixture.kafka_run_class_env = Fixture.kafka_run_class_env
