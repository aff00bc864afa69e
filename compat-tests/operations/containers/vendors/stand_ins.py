"""Compose files, logins and TLS with the image in place of Redpanda's and of Confluent's registry."""

from clients import GREETINGS, TOPIC, contains, equal, exchange, expect_records, metadata
from clients import partitions, produce
from compose_files import compose, service, up
from modules import GO, JAVA, PYTHON, started
from podman import IMAGE, Container, host_folder, in_neighbour, podman, run, start, wait_until
from registry import SERVICE, SERVING, Http, launch_service
from runner import Test

TESTS: dict[str, Test] = {}
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"


def test(function: Test) -> Test:
    TESTS[function.__name__.replace("_", ": ", 1).replace("_", " ")] = function
    return function


def create_user(admin: Http, name: str) -> int:
    user = {"username": name, "password": f"hush-{name}", "algorithm": "SCRAM-SHA-256"}
    return admin.call("/v1/security/users", user)[0]


def check_logins(kafka: Container, protocol: str, registry: Http) -> None:
    """`shop` is a super user, `guest` has no rights, and `nobody` does not exist."""
    answers = {"shop": "created topic", "guest": "authorization failed", "nobody": "authentication failed"}
    for name, answer in answers.items():
        login = f'{SCRAM_MODULE} required username="{name}" password="hush-{name}";'
        script = f"""
            printf '%s\\n' {protocol} sasl.mechanism=SCRAM-SHA-256 'sasl.jaas.config={login}' > client
            kafka-topics --bootstrap-server {kafka.mapped(9092)} --command-config client \\
                --create --topic {name} 2>&1 || true"""
        contains(in_neighbour(script, "host").lower(), answer)
    equal(registry.register(), 401)
    for name, status in {"shop": 200, "guest": 403, "nobody": 401}.items():
        equal(Http(registry.url, (*registry.options, f"-u{name}:hush-{name}")).register(), status)


@test
def registry_a_compose_file_for_confluent() -> None:
    path = "compose/schema-registry.yaml"
    up(path, "kafka")
    [client] = service("client")
    equal(client.exit_code(), 0)
    contains(client.stdout(), '"hello"')
    Http("localhost:8081").expect_subject()
    compose(path, "down", "--volumes")


@test
def registry_a_broker_without_the_switch_is_told() -> None:
    start()
    relay = launch_service()
    equal(relay.exit_code(), 1)
    contains(relay.log(), "give the broker Ottla's image and OTTLA_REGISTRY=true")


@test
def registry_a_stored_level_outlives_a_restart_and_the_broker_may_be_replaced() -> None:
    kafka = start("--env=OTTLA_TEST=true")
    relay = launch_service(SCHEMA_COMPATIBILITY_LEVEL="none")
    relay.wait_for(SERVING)
    SERVICE.call("/config", {"compatibility": "FULL"}, "PUT")
    relay.stop()
    podman("start", relay.name)
    relay.wait_for(SERVING, times=2)
    contains(SERVICE.call("/config")[1], "FULL")
    kafka.remove()
    start("--env=OTTLA_TEST=true")
    equal(SERVICE.register(), 200)


@test
def registry_the_brokers_logins_apply() -> None:
    start("--env=OTTLA_REGISTRY=true", "--env=OTTLA_SASL=shop:hush")
    relay = launch_service(SCHEMA_COMPATIBILITY_LEVEL="full")
    equal(relay.exit_code(), 1)
    contains(relay.log(), "cannot set the compatibility level FULL")
    relay.remove()
    launch_service().wait_for(SERVING)
    equal([SERVICE.register(), Http(SERVICE.url, ("-ushop:hush",)).register()], [401, 200])


@test
def registry_in_the_brokers_pod_by_confluents_script() -> None:
    start("--env=OTTLA_REGISTRY=true")
    options = ["--network=container:kafka", "-eSCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS=localhost:9092"]
    relay = Container(podman("run", "--detach", *options, IMAGE, "/etc/confluent/docker/run"))
    relay.wait_for(SERVING)
    contains(relay.shell("ottla healthcheck"), "BACKWARD")
    relay.stop()
    relay.remove()


@test
def redpanda_a_compose_file_with_a_volume() -> None:
    path, outside = "compose/redpanda.yaml", "localhost:19092"
    [node] = up(path, "redpanda")
    equal(partitions(outside), {"orders": 3})
    exchange(outside, "redpanda:29092", node.network())
    equal(Http("localhost:18081").register(), 200)
    contains(node.shell("curl -fsS redpanda:8081/subjects"), "greetings-value")
    contains(Http("localhost:19644").call("/public_metrics")[1], "process_resident_memory_bytes")
    compose(path, "down")
    compose(path, "up", "--detach", "redpanda")
    service("redpanda")[0].wait_for("Successfully started Redpanda!")
    expect_records(GREETINGS, outside)
    Http("localhost:18081").expect_subject()
    compose(path, "down", "--volumes")


@test
def redpanda_a_compose_file_with_three_nodes() -> None:
    path = "compose/redpanda-cluster.yaml"
    [first, *_] = up(path, "redpanda-0", "redpanda-1", "redpanda-2")
    wait_until(lambda: len(metadata()["brokers"]) == 3, "all have joined")
    first.shell(f"rpk topic create {TOPIC} -p 3 -r 3 -c min.insync.replicas=3")
    exchange(inside="redpanda-2:29092", network=first.network())
    equal(Http("localhost:8081").register(), 200)
    contains(first.shell("curl -fsS redpanda-1:8081/subjects"), "greetings-value")
    compose(path, "down", "--volumes")


@test
def redpanda_the_module_for_python() -> None:
    with started([*PYTHON, IMAGE, "redpanda"]) as (kafka, outside):
        produce("hello", outside)
        expect_records(["hello"], outside)
        equal(Http(kafka.mapped(8081)).register(), 200)


@test
def redpanda_the_module_for_java_with_sasl() -> None:
    with started([*JAVA, IMAGE, "redpanda-sasl"]) as (kafka, _):
        admin = Http(kafka.mapped(9644))
        equal(create_user(Http(admin.url, ("-HOrigin: http://localhost",)), "nobody"), 403)
        equal([create_user(admin, name) for name in ("shop", "guest", "shop")], [200, 200, 400])
        kafka.shell("rpk cluster health | grep -E 'Healthy:.+true'")
        check_logins(kafka, "security.protocol=SASL_PLAINTEXT", Http(kafka.mapped(8081)))


@test
def redpanda_the_module_for_java_with_logins_only_for_the_registry() -> None:
    with started([*JAVA, IMAGE, "redpanda-basic"]) as (kafka, outside):
        produce("hello", outside)
        equal(create_user(Http(kafka.mapped(9644)), "shop"), 200)
        url = kafka.mapped(8081)
        equal([Http(url).register(), Http(url, ("-ushop:hush-shop",)).register()], [401, 200])


@test
def redpanda_the_module_for_go_with_tls_and_sasl() -> None:
    pem = host_folder(0) / "server.pem"
    request = "req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=a -addext subjectAltName=DNS:localhost"
    pem.write_text(run("openssl", *request.split()))
    with started([*GO, IMAGE, "redpanda", pem]) as (kafka, _):
        registry = Http(f"https://{kafka.mapped(8081)}", ("--cacert", str(pem)))
        certificate = run("openssl", "x509", "-in", pem).replace("\n", " ")
        trust = f"ssl.truststore.type=PEM 'ssl.truststore.certificates={certificate}'"
        check_logins(kafka, f"security.protocol=SASL_SSL {trust}", registry)


@test
def redpanda_the_admin_port_is_no_way_around_ottlas_own_logins() -> None:
    options = ["--read-only", "--publish=9644:9644", "--publish=8081:8081", "--env=OTTLA_SASL=shop:hush"]
    start(*options, command=["redpanda start"])
    equal([create_user(Http("localhost:9644"), "guest"), Http("localhost:8081").register()], [403, 401])


@test
def redpanda_the_admin_port_creates_no_user_for_a_stranger() -> None:
    start("--publish=9644:9644", command=["redpanda start --set redpanda.enable_sasl=true"])
    equal(create_user(Http("localhost:9644"), "admin"), 403)
