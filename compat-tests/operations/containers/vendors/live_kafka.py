"""Apache Kafka on the engine's host, set up as the vendors' images would set it up.

None of those images can be pulled. Apache's turns variables into settings with `KafkaDockerWrapper`,
which is in Kafka's jars and runs here too. What the images' shell scripts do before that is restated.
"""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from logins import secrets
from modules import JVM
from podman import READY, host_folder, run, wait_until

SECRETS = "/etc/kafka/secrets"
CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"
LIBS = f"{os.environ['OTTLA_CACHE']}/kafka-{os.environ['KAFKA']}/libs/*"
LOGGING = """rootLogger.level=WARN
rootLogger.appenderRef.out.ref=out
appender.out.type=Console
appender.out.name=out
logger.server.name=kafka.server.KafkaRaftServer
logger.server.level=INFO
"""
Variables = dict[str, str]


def after_configure(variables: Variables) -> Variables:
    """What the script `configure` of Apache's and Confluent's images exports for TLS."""
    result = dict(variables)
    if "SSL://" in variables.get("KAFKA_ADVERTISED_LISTENERS", ""):
        stores = ["KEYSTORE", "TRUSTSTORE"] if "KAFKA_SSL_CLIENT_AUTH" in variables else ["KEYSTORE"]
        for store in stores:
            result[f"KAFKA_SSL_{store}_LOCATION"] = f"{SECRETS}/{variables[f'KAFKA_SSL_{store}_FILENAME']}"
        for store in ["KEY", *stores]:
            file = secrets() / variables[f"KAFKA_SSL_{store}_CREDENTIALS"]
            result[f"KAFKA_SSL_{store}_PASSWORD"] = file.read_text().rstrip("\n")
    return result


def java(room: Path, variables: Variables) -> list[str]:
    """The command of a JVM that has only these variables, with the paths of the host in them."""
    variables = {name: value.replace(SECRETS, str(secrets())) for name, value in variables.items()}
    variables |= {"PATH": os.environ["PATH"], "KAFKA_LOG_DIRS": f"{room}/data"}
    options = [f"-Dlog4j2.configurationFile={room}/log4j2.properties", "-Xmx400m", "-cp", LIBS]
    assignments = [f"{name}={value}" for name, value in variables.items()]
    return ["env", "-i", *assignments, *JVM, *options, *variables.get("KAFKA_OPTS", "").split()]


@contextmanager
def live_kafka(variables: Variables, scram_users: list[str]) -> Iterator[None]:
    """`variables` are those of Apache's image, and `scram_users` values of `--add-scram`."""
    room = host_folder(0)
    (room / "log4j2.properties").write_text(LOGGING)
    jvm, settings = java(room, after_configure(variables)), room / "server.properties"
    empty = host_folder(0)
    run(*jvm, "kafka.docker.KafkaDockerWrapper", "setup", "-D", empty, "-M", empty, "-F", room)
    if scram_users:
        # The wrapper formats too, and cannot add users.
        run("rm", "-r", room / "data")
        users = [f"--add-scram={user}" for user in scram_users]
        run(*jvm, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", settings, *users)
    log = room / "log"
    with log.open("w") as output:
        process = subprocess.Popen([*jvm, "kafka.Kafka", settings], stdout=output, stderr=output)
    try:
        wait_until(lambda: READY in log.read_text() or process.poll() is not None, "Kafka is ready")
        assert process.poll() is None, f"Kafka ended: {log.read_text()[:1000]}"
        yield
    finally:
        process.kill()
        process.wait()
