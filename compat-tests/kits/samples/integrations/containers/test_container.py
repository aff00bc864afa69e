"""Code that was written for testcontainers.kafka, with another import."""

import json
import re
import socket
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource
from ottla import OttlaError, binary
from ottla.kafka import KafkaContainer


def setting(container, key, **security):
    admin = AdminClient({"bootstrap.servers": container.get_bootstrap_server(), **security})
    [answer] = admin.describe_configs([ConfigResource("broker", "1")]).values()
    entry = answer.result(30).get(key)
    return entry and entry.value or ""


def test_the_release_comes_from_the_tag():
    for case in json.loads(Path("releases.json").read_text()):
        with KafkaContainer(case["image"]).with_envs(**case["variables"]) as container:
            assert setting(container, "ottla.test.as.kafka") == case["release"], case
    with KafkaContainer().with_ottla(as_kafka="4.2") as container:
        assert setting(container, "ottla.test.as.kafka") == "4.2"


def test_variables_and_scripts_take_effect():
    container = KafkaContainer().with_kraft().with_cluster_id("shop").with_env("KAFKA_NUM_PARTITIONS", 3)
    container.with_env("KAFKA_LISTENERS", "CONTROLLER://:9094,BROKER://:9092,PLAINTEXT://:9093")
    container.with_envs(KAFKA_ADVERTISED_LISTENERS="PLAINTEXT://kafka.invalid:1", KAFKA_CONTROLLER_QUORUM_VOTERS="1@kafka.invalid:9094")
    with container:
        create = "kafka-topics --create --topic orders --bootstrap-server kafka.invalid:9092"
        assert container.exec(create) == (0, b"Created topic orders.\n")
        assert container.exec(["/bin/sh", "-c", create]).exit_code == 1
        admin = AdminClient({"bootstrap.servers": f"{container.get_container_host_ip()}:{container.get_exposed_port(9093)}"})
        metadata = admin.list_topics(timeout=30)
        assert (metadata.cluster_id, len(metadata.topics["orders"].partitions)) == ("shop", 3)
        assert re.search(rb"(?s)is starting.*\[KafkaServer id=1\] started", container.get_logs()[0])
    assert container.status == "exited"


def test_a_shell_line_may_have_quotes():
    with KafkaContainer() as container:
        for line, expected in json.loads(Path("shell_lines.json").read_text()).items():
            try:
                output = container.exec(["sh", "-c", line]).output.decode()
            except OttlaError as error:
                output = str(error).rpartition("scripts,")[2]
            assert expected in output, line


def test_a_secured_container_obeys_the_login():
    users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_shop="secret";'
    container = KafkaContainer(listener_name="OUTER", security_protocol="SASL_PLAINTEXT").with_ottla(login="shop:secret")
    container.with_envs(KAFKA_SASL_ENABLED_MECHANISMS="PLAIN", KAFKA_LISTENER_NAME_OUTER_PLAIN_SASL_JAAS_CONFIG=users)
    container.with_envs(KAFKA_AUTHORIZER_CLASS_NAME="kafka.security.authorizer.AclAuthorizer", KAFKA_SUPER_USERS="User:shop;User:ANONYMOUS")
    security = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "shop", "sasl.password": "secret"}
    with container:
        assert setting(container, "authorizer.class.name", **security).endswith("StandardAuthorizer")
        container.ottla.reset()


def test_a_script_reaches_the_listener_that_it_names():
    with KafkaContainer() as container:
        for option, field in json.loads(Path("addresses.json").read_text()).items():
            assert container.exec(f"kafka-broker-api-versions {option}").output.decode().split()[0] == container.ottla.ready[field], option
    with KafkaContainer().with_env("KAFKA_INTER_BROKER_LISTENER_NAME", "PLAINTEXT") as container:
        assert container.exec("kafka-topics --list --zookeeper kafka.invalid:2181").exit_code == 0


def test_a_file_that_a_variable_names_is_there_until_the_stop(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    source, target = Path("jaas.conf"), "/../jaas.conf"

    def secured(**arguments):
        variables = {"KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN", "KAFKA_OPTS": f"-Djava.security.auth.login.config={target} -Xmx1g"}
        return KafkaContainer(security_protocol="SASL_PLAINTEXT", env=variables, **arguments).with_ottla(login="shop:secret")

    for container in (secured(transferables=[(source.read_bytes(), target)]), secured(volumes=[(source, target, "ro")])):
        with container:
            container.ottla.reset()
            assert [folder.stat().st_mode & 0o777 for folder in tmp_path.iterdir()] == [0o700]
    for container, problem in (
        (secured().with_copy_into_container(source, "/jaas.conf"), "needs a real container"),
        (secured().with_volume_mapping(".", target), "needs a real container"),
        (secured().with_copy_into_container(b"{", target), "before it was ready"),
    ):
        with pytest.raises(OttlaError, match=problem):
            container.start()
    assert not list(tmp_path.iterdir())


def test_the_wrapped_container_pauses():
    with KafkaContainer().with_ottla(topics=["orders"]) as container:
        producer = Producer({"bootstrap.servers": container.get_bootstrap_server()})
        producer.list_topics("orders", 30)
        container.get_wrapped_container().pause()
        producer.produce("orders", b"sent")
        assert (producer.flush(0.5), container.status) == (1, "paused")
        container.get_wrapped_container().unpause()
        assert (producer.flush(30), container.status) == (0, "running")
        # A test that fails may leave it so, and it must still stop.
        container.get_wrapped_container().pause()


def test_a_fork_has_the_variables_and_quotas_but_not_the_id():
    with KafkaContainer().with_cluster_id("shop").with_env("KAFKA_NUM_PARTITIONS", 3) as container:
        assert container.exec("kafka-configs --alter --client shop --add-config producer_byte_rate=1234").exit_code == 0
        with container.ottla.fork() as fork:
            fork.seed([{"topic": "orders"}])
            admin = AdminClient({"bootstrap.servers": fork.bootstrap_servers})
            metadata = admin.list_topics(timeout=30)
            assert metadata.cluster_id != "shop"
            assert len(metadata.topics["orders"].partitions) == 3
            describe = [binary(), "tools", "configs", "--bootstrap-server", fork.bootstrap_servers, "--describe", "--client", "shop"]
            assert b"1234" in subprocess.check_output(describe, env={})


def test_a_fixed_port_is_asked_for():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(OttlaError, match=f":{port}"):
            KafkaContainer().with_bind_ports(9093, port).start()


def test_what_needs_docker_is_refused():
    with KafkaContainer() as container:
        for call in (
            lambda: KafkaContainer(network="shop"),
            lambda: KafkaContainer().with_network("shop"),
            lambda: KafkaContainer().with_volume_mapping("a", "/b").start(),
            lambda: KafkaContainer().with_env("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a.invalid:1,2@b.invalid:1").start(),
            lambda: container.exec("true"),
            lambda: container.get_exposed_port(2181),
            lambda: container.get_wrapped_container().restart(),
        ):
            with pytest.raises(OttlaError, match="needs a real container"):
                call()
