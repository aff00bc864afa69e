"""What code that was written for Apache's, Confluent's or Bitnami's image expects of Ottla's."""

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from clients import HOST, TOPIC, contains, equal, exchange, expect_records, kcat
from clients import metadata, partitions, produce
from podman import IMAGE, READY, Container, host_file, host_folder, in_neighbour, launch, podman
from podman import run, start, variables
from runner import Test

TESTS: dict[str, Test] = {}
DATA = "/var/lib/kafka/data"
CLUSTER_ID = "q1Sh-9_ISia_zwGINzRvyQ"
NO_GROUP_DELAY = "--env=KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0"
SCRIPTS = """broker-api-versions cluster configs console-consumer console-producer consumer-groups
    delete-records dump-log features get-offsets groups log-dirs metadata-quorum server-start
    server-stop storage topics transactions""".split()


def test(function: Test) -> Test:
    TESTS[f"image: {function.__name__.replace('_', ' ')}"] = function
    return function


@test
def the_archive_has_at_most_28_megabytes() -> None:
    size = Path(os.environ["ARCHIVE"]).stat().st_size
    assert size <= 28_000_000, f"{size} bytes"


@test
def without_listener_settings_the_host_and_another_container_are_served() -> None:
    kafka = start(NO_GROUP_DELAY)
    # Here the host could reach the container's own address too, which on a Mac it cannot.
    equal(metadata()["brokers"][0]["name"], HOST)
    exchange()
    group = kcat(HOST, "-G", "readers", "-X", "auto.offset.reset=earliest", "-c", "1", TOPIC)
    equal(group, "from-the-host\n")
    kafka.stop()


@test
def what_is_advertised_wins() -> None:
    kafka = start(*variables(KAFKA_ADVERTISED_LISTENERS="PLAINTEXT://kafka:9092"))
    equal(metadata()["brokers"][0]["name"], "kafka:9092")
    script = f"kafka-broker-api-versions --bootstrap-server {kafka.address()}:9092"
    contains(in_neighbour(script), "kafka:9092 (id")


@test
def names_of_containers_resolve_and_ipv6_is_served() -> None:
    podman("network", "create", "--ipv6", "--subnet=fd00:6::/64", "six")
    options = ["--detach", "--name=kafka", "--network=six", "--ip6=fd00:6::92", "--publish=9092:9092"]
    Container(podman("run", *options, NO_GROUP_DELAY, IMAGE)).wait_for(READY)
    exchange(inside="[fd00:6::92]:9092", network="six")
    script = "getent ahostsv6 kafka; kafka-topics --bootstrap-server kafka:9092 --list"
    seen = in_neighbour(script, "six")
    contains(seen, "fd00:6::92")
    contains(seen, TOPIC)


@test
def the_ready_lines_are_on_stdout_and_http_answers_from_outside() -> None:
    kafka = start("--publish=9664:9664", *variables(KAFKA_NODE_ID="7"))
    run("curl", "-fsS", "http://127.0.0.1:9664/health")
    contains(run("curl", "-fsS", "http://127.0.0.1:9664/metrics"), "process_resident_memory_bytes")
    kafka.wait_for("Transitioning from RECOVERY to RUNNING")
    kafka.wait_for("[KafkaServer id=7] started")
    kafka.wait_for("Kafka broker started")


@test
def the_health_check_tells_whether_the_broker_serves() -> None:
    script = "until [ -e /tmp/go ]; do sleep 0.05; done; exec /etc/kafka/docker/run"
    kafka = launch(command=["sh", "-c", script])
    equal(kafka.inspect()["Config"]["Healthcheck"]["Test"][0], "CMD")
    check = ["podman", "healthcheck", "run", kafka.name]
    assert subprocess.run(check, capture_output=True).returncode == 1, "healthy without a broker"
    kafka.shell("touch /tmp/go")
    kafka.wait_for(READY)
    run(*check)


@test
def scripts_find_their_commands_and_folders() -> None:
    kafka = start(command=["--topic", "orders"])
    equal(kafka.shell("echo $(id -u) $(id -un)"), "1000 appuser")
    kafka.shell(f"""set -x
        for folder in /opt/kafka/bin/ /opt/bitnami/kafka/bin/ ''; do for ending in .sh ''; do
            for name in {" ".join(SCRIPTS)}; do command -v "${{folder}}kafka-$name$ending"; done
            "${{folder}}kafka-topics$ending" --bootstrap-server {HOST} --list | grep -x orders
        done; done
        for folder in . /tmp /opt/kafka /opt/kafka/config /etc/kafka /etc/kafka/secrets \\
            /etc/confluent/docker /mnt/shared/config; do touch $folder/probe; done
        nc -z "$(hostname -i)" 9092
        bash -c '< /dev/tcp/localhost/9092'
        cat /proc/net/tcp* | awk '{{print $2}}' | grep -i :{9092:04x}
        timeout 0.01 sleep infinity || [ $? = 124 ]
        echo 1 | grep --quiet -P '^[0-9]++$'
        cat /opt/bitnami/kafka/config/producer.properties /opt/kafka/config/consumer.properties
        curl -f localhost:9664/health
        curl --version
        {{ curl ldap://localhost/ || true; }} 2>&1 | grep 'has no LDAP'
        {{ curl --negotiate -u : localhost:9664/health || true; }} 2>&1 | grep 'has no Kerberos'
        wget -O- localhost:9664/health
        grep -q 'BEGIN CERTIFICATE' /etc/ssl/certs/ca-certificates.crt""")


@test
def data_in_the_declared_volume_outlives_the_container() -> None:
    first = start()
    produce("kept")
    first.stop()
    volumes = {mount["Destination"]: mount["Name"] for mount in first.inspect()["Mounts"]}
    first.remove()
    start(f"--volume={volumes[DATA]}:{DATA}")
    expect_records(["kept"])


def expect_node_5(kafka: Container, data: Path) -> None:
    """The vendors' tests each ask for node 5 of one cluster, 3 partitions and a folder of the host."""
    produce("kept")
    equal(metadata()["brokers"][0]["id"], 5)
    equal(partitions()[TOPIC], 3)
    kafka.stop()
    contains((data / "meta.properties").read_text(), f"cluster.id={CLUSTER_ID}")
    assert any(b"kept" in log.read_bytes() for log in data.glob(f"{TOPIC}-*/*.log")), "no record"


@test
def apache_start_script_with_variables_over_a_settings_file() -> None:
    data, settings = host_folder(1000), host_file("num.partitions=3\nnode.id=4\n")
    kafka = start(
        "--entrypoint=/etc/kafka/docker/run",
        f"--volume={data}:/tmp/kraft-combined-logs",
        f"--volume={settings}:/mnt/shared/config/server.properties:ro",
        *variables(CLUSTER_ID=CLUSTER_ID, KAFKA_NODE_ID="5", KAFKA_HEAP_OPTS="-Xmx512m"),
        *variables(KAFKA_LOG_DIRS="/tmp/kraft-combined-logs"),
    )
    expect_node_5(kafka, data)


@test
def confluent_start_script_writes_the_variables_to_its_settings_file() -> None:
    data = host_folder(1000)
    kafka = start(
        "--entrypoint=/etc/confluent/docker/run",
        f"--volume={data}:{DATA}",
        f"--volume={host_folder(0)}:/etc/kafka/secrets:ro",
        *variables(CLUSTER_ID=CLUSTER_ID, KAFKA_NODE_ID="5", KAFKA_NUM_PARTITIONS="3"),
    )
    contains(kafka.shell("cat /etc/kafka/kafka.properties"), "num.partitions=3")
    expect_node_5(kafka, data)


@test
def bitnami_start_script_with_its_user_variables_volume_and_settings_file() -> None:
    volume, settings = host_folder(1001), host_file("num.partitions=3\n")
    kafka = start(
        "--entrypoint=/opt/bitnami/scripts/kafka/entrypoint.sh",
        "--user=1001:0",
        f"--volume={volume}:/bitnami/kafka",
        f"--volume={settings}:/bitnami/kafka/config/server.properties:ro",
        *variables(KAFKA_KRAFT_CLUSTER_ID=CLUSTER_ID, KAFKA_CFG_NODE_ID="5"),
        *variables(KAFKA_ENABLE_KRAFT="yes", ALLOW_PLAINTEXT_LISTENER="yes"),
        command=["/opt/bitnami/scripts/kafka/run.sh"],
    )
    expect_node_5(kafka, volume / "data")


@test
def a_start_script_may_source_the_steps_of_apache() -> None:
    steps = "for step in bash-config configureDefaults configure launch; do . /etc/kafka/docker/$step; done"
    start(command=["bash", "-euc", steps]).wait_for("5L6g3nShT-eMCtK--X86sw")


@test
def a_start_script_may_format_with_the_settings_file_of_bitnami_and_start_a_daemon() -> None:
    script = f"""/opt/bitnami/scripts/kafka/setup.sh
        kafka-storage.sh format --standalone -t {CLUSTER_ID} -c /opt/bitnami/kafka/config/server.properties
        kafka-server-start.sh -daemon /opt/bitnami/kafka/config/server.properties
        exec tail -f /opt/kafka/logs/kafkaServer.out"""
    options = ["--user=1001", "--workdir=/", "--env=KAFKA_NODE_ID_COMMAND=echo 5"]
    kafka = start(*options, command=["sh", "-ec", script])
    equal(metadata()["brokers"][0]["id"], 5)
    assert "are not served" not in kafka.log(), "it warns of a feature that nobody asked for"


@test
def the_first_start_alone_runs_init_scripts_and_sets_the_cluster_id() -> None:
    script = f"""/run.sh --version; /run.sh --version
        kafka-storage format --standalone -t {CLUSTER_ID} -c /etc/kafka/server.properties
        CLUSTER_ID=another /etc/confluent/docker/configure 2>&1"""
    hook = f"--volume={host_file('echo prepared')}:/docker-entrypoint-initdb.d/hook.sh"
    output = podman("run", "--rm", "--network=none", hook, IMAGE, "sh", "-ec", script)
    equal(output.count("prepared"), 1)
    contains(output, f"the cluster id stays {CLUSTER_ID}")


@test
def a_folder_may_be_mounted_over_the_settings_of_confluent() -> None:
    for owner in (1000, 0):
        start("--read-only", f"--volume={host_folder(owner)}:/etc/kafka").remove()


@test
def any_user_id_starts_it() -> None:
    # OpenShift picks an id in group 0; people pass their own id and group.
    for user in ("1000680000:0", "4321:4321"):
        kafka = start(f"--user={user}", "--passwd=false", command=["/etc/confluent/docker/run"])
        produce("written")
        kafka.remove()


@test
def a_volume_of_another_owner_is_refused_with_the_chown_that_mends_it() -> None:
    volume = f"--volume={host_folder(4321)}:{DATA}"
    kafka = launch(volume)
    assert kafka.exit_code() != 0, "exit code 0"
    advice = re.search(rf"chown -R 1000(:\d+)? '?{DATA}'?", kafka.log())
    assert advice, f"no chown in {kafka.log()!r}"
    kafka.remove()
    podman("run", "--rm", "--network=none", "--user=0", volume, IMAGE, "sh", "-c", advice[0])
    start(volume)
    produce("written")


@test
def lost_and_found_is_no_topic() -> None:
    data = host_folder(1000)
    (data / "lost+found").mkdir(mode=0o700)
    start(f"--volume={data}:{DATA}")
    produce("written")
    equal(partitions(), {TOPIC: 1})


@test
def a_read_only_root_without_capabilities_is_enough() -> None:
    kafka = start("--read-only", "--read-only-tmpfs=false", "--cap-drop=all")
    produce("written")
    podman("healthcheck", "run", kafka.name)
    kafka.stop()


@test
def topics_of_the_environment_are_there_when_it_is_ready() -> None:
    kafka = start(*variables(OTTLA_TOPICS="a:3,b;c:2:cleanup.policy=compact,delete\nd:4:1"))
    equal(partitions(), {"a": 3, "b": 1, "c": 2, "d": 4})
    description = kafka.shell(f"kafka-topics --bootstrap-server {HOST} --describe --topic c")
    contains(description, "cleanup.policy=compact,delete")


@test
def variables_with_hyphens_and_dots_reach_the_broker_by_every_script() -> None:
    names = ["KAFKA_LISTENER_NAME_MY-TLS_SSL_CLIENT_AUTH", "KAFKA_listener.name.b.ssl.client.auth"]
    script = """for start in /entrypoint.sh /run.sh start-kafka.sh /etc/confluent/docker/run; do
            $start --print-config
        done
        /opt/bitnami/scripts/kafka/setup.sh; cat /opt/bitnami/kafka/config/server.properties"""
    options = ["--rm", "--network=none", *(f"--env={name}=required" for name in names)]
    output = podman("run", *options, IMAGE, "sh", "-ec", script)
    for listener in ("my-tls", "b"):
        equal(output.count(f"listener.name.{listener}.ssl.client.auth=required"), 5)


@test
def options_that_narrow_access_stop_the_start_by_every_script() -> None:
    script = """for start in /run.sh /etc/confluent/docker/run; do
            ! KAFKA_OPTS=-Djava.security.manager $start 2>&1 || exit 1
        done
        ! /work/kafka -Djava.security.manager 2>&1 || exit 1
        ! KAFKA_EXTRA_FLAGS='--override authorizer.class.name=a.B' /run.sh 2>&1"""
    output = podman("run", "--rm", "--network=none", IMAGE, "timeout", "60", "sh", "-c", script)
    equal(output.count("`java.security.manager` cannot be honoured"), 3)
    contains(output, "`authorizer.class.name` cannot be honoured")


@test
def wurstmeisters_variables_give_topics_address_and_id() -> None:
    kafka = start(
        *variables(KAFKA_CREATE_TOPICS="a:3:1,b:2:1:compact", KAFKA_LOG_DIRS="/kafka/logs"),
        *variables(HOSTNAME_COMMAND="echo localhost", PORT_COMMAND="expr 9000 + 92"),
        *variables(KAFKA_ADVERTISED_PORT="_{PORT_COMMAND}"),
        *variables(BROKER_ID_COMMAND="echo 5", RACK_COMMAND="echo north"),
        *variables(CUSTOM_INIT_SCRIPT="echo num.partitions=4 >> $KAFKA_HOME/config/server.properties"),
        command=["start-kafka.sh"],
    )
    equal(metadata()["brokers"], [{"id": 5, "name": "localhost:9092"}])
    produce("written")
    equal(partitions(), {"a": 3, "b": 2, TOPIC: 4})
    contains(kafka.shell(f"kafka-topics --bootstrap-server {HOST} --describe"), "cleanup.policy=compact")
    contains(kafka.shell(f"kafka-broker-api-versions --bootstrap-server {HOST}"), "rack: north")
    contains(kafka.shell("! RACK_COMMAND=false /run.sh 2>&1"), "RACK_COMMAND has failed")


@test
def the_memory_limit_of_the_container_is_kept() -> None:
    limits = ["--memory=64m", "--memory-swap=64m"]
    kafka = start(*limits, f"--volume={host_folder(1000)}:{DATA}", command=["--topic", "load:16"])
    records = [str(host_file("x" * 900_000))] * 10

    def write_and_read(partition: int) -> list[str]:
        target = ["-t", "load", "-p", str(partition)]
        kcat(HOST, "-P", *target, *records)
        return kcat(HOST, "-C", *target, "-e", "-f", "%S ").split()

    with ThreadPoolExecutor(16) as pool:
        equal(list(pool.map(write_and_read, range(16))), [["900000"] * 10] * 16)
    too_much = f"kafka-topics --bootstrap-server {HOST} --create --topic wide --partitions 9999"
    contains(in_neighbour(f"! {too_much} 2>&1", "container:kafka"), "ottla.memory.max.bytes")
    kafka.stop()


@test
def two_variables_turn_on_sasl_and_tls() -> None:
    kafka = start(*variables(OTTLA_SASL="admin:hush-1,app:hush-2", OTTLA_TLS="auto"))
    folder = f"{DATA}/.ottla-security"
    authority = host_file(kafka.shell(f"cat {folder}/ca.pem"))
    settings = ["security.protocol=SASL_SSL", f"ssl.ca.location={authority}", "sasl.mechanism=PLAIN"]

    def write_as_app(password: str) -> None:
        login = [*settings, "sasl.username=app", f"sasl.password={password}"]
        kcat(HOST, *(f"-X{setting}" for setting in login), "-P", "-t", TOPIC, stdin="hello\n")

    write_as_app("hush-2")
    try:
        write_as_app("hush-1")
        refusal = ""
    except AssertionError as error:
        refusal = str(error)
    contains(refusal, "Invalid username or password")
    # The authority outlasts a restart, so that clients keep their copy.
    kafka.stop()
    podman("start", kafka.name)
    kafka.wait_for(READY, times=2)
    write_as_app("hush-2")
    target = f"--bootstrap-server {HOST} --command-config {folder}/client.properties"
    equal(kafka.shell(f"kafka-get-offsets {target} --topic {TOPIC}"), f"{TOPIC}:0:2")
    podman("healthcheck", "run", kafka.name)
    assert "hush" not in kafka.log(), "a password is in the log"
