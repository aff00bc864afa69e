"""Times the image's startup, health check and shutdown. Only the `podman run` row includes the
container engine."""

import os
import signal
import subprocess
import time

from podman import IMAGE, PATIENCE, READY, Container
from processes import has_ended

ROUNDS = 11


def seconds_inside(kafka: Container, command: str) -> float:
    script = f"echo $EPOCHREALTIME; {command} > /dev/null; echo $EPOCHREALTIME"
    start_time, end_time = kafka.shell(script).split()
    return float(end_time) - float(start_time)


def seconds_to_stop(kafka: Container) -> float:
    pid = kafka.inspect()["State"]["Pid"]
    start_time = time.monotonic()
    os.kill(pid, signal.SIGTERM)
    while not has_ended(pid) and time.monotonic() < start_time + PATIENCE:
        time.sleep(0.0002)
    return time.monotonic() - start_time


def measure_round() -> dict[str, float]:
    kafka = Container("kafka")
    script = "echo $EPOCHREALTIME; exec /etc/kafka/docker/run"
    options = ["--rm", "--name=kafka", "--no-healthcheck", "--publish=9092:9092"]
    command = ["podman", "run", *options, IMAGE, "bash", "-c", script]
    launch_time = time.time()
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
    ) as run:
        assert run.stdout
        start_time = float(run.stdout.readline())
        assert any(READY in line for line in run.stdout), "the broker did not start"
        ready = time.time()
        times = {
            "`podman run` to the ready line": ready - launch_time,
            "start script to the ready line": ready - start_time,
            "health check": seconds_inside(kafka, "ottla healthcheck"),
            "`kafka-topics --list`": seconds_inside(
                kafka, "kafka-topics --bootstrap-server localhost:9092 --list"
            ),
            "SIGTERM to the end of the process": seconds_to_stop(kafka),
        }
        run.communicate()
    return times


rounds = [measure_round() for _ in range(ROUNDS)]
print(f"the archive: {os.path.getsize(os.environ['ARCHIVE']) / 1e6:.1f} MB")
for name in rounds[0]:
    print(f"{name}:", *(f"{1000 * times[name]:.2f}" for times in rounds), "ms")
