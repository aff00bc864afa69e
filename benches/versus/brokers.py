"""Starts and stops the three brokers, each on a free port in a fresh directory, and reads their
resource usage."""

import os
import re
import shutil
import signal
import socket
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import wire

TIMEOUT_S = 300


def free_port():
    """Returns an unused port below the ephemeral range, like the compat tests."""
    first, last = os.environ.get("OTTLA_COMPAT_PORTS", "20000-29999").split("-")
    count = int(last) - int(first) + 1
    for step in range(count):
        port = int(first) + (os.getpid() * 37 + free_port.attempts + step) % count
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        free_port.attempts += step + 1
        return port
    raise RuntimeError("no free port")


free_port.attempts = 0


def cpu_s(pid):
    """User plus system time of a process. Uses its clock_getcpuclockid(3) clock, because /proc has
    only 10 ms steps."""
    return time.clock_gettime(~pid << 3 | 2)


@dataclass
class Membership:
    """A combined node's place in a quorum of static voters."""

    id: int
    controller_ports: dict

    def settings(self, port):
        voters = ",".join(f"{id}@127.0.0.1:{port}" for id, port in self.controller_ports.items())
        controller = f"CONTROLLER://127.0.0.1:{self.controller_ports[self.id]}"
        return [
            f"node.id={self.id}",
            "process.roles=broker,controller",
            f"controller.quorum.voters={voters}",
            f"listeners=PLAINTEXT://127.0.0.1:{port},{controller}",
            "controller.listener.names=CONTROLLER",
        ]


class Broker:
    """A broker process. After `stop`, `start` restarts it on the same port and data."""

    name = ""
    # Tracks every broker, so that none outlives the benchmark.
    instances = []

    def __init__(self, work, membership=None):
        self.instances.append(self)
        self.membership = membership
        self.port = free_port()
        self.work_dir = Path(work) / f"{self.name}-{self.port}"
        self.work_dir.mkdir(parents=True)
        self.process = None

    def command(self):
        raise NotImplementedError

    def start(self, wrapper=()):
        """Starts the broker and returns the milliseconds from exec to the first Metadata
        response."""
        start_time = self.spawn(wrapper)
        wire.metadata(self.port, TIMEOUT_S, lambda: self.process.poll() is None)
        return (time.perf_counter() - start_time) * 1e3

    def spawn(self, wrapper=()):
        """Starts the process without waiting for it, and returns the time of the exec."""
        command = [*wrapper, *self.command()]
        with open(self.work_dir / "log", "ab") as log:
            start_time = time.perf_counter()
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        return start_time

    def stop(self):
        """Stops the broker and returns the milliseconds from SIGTERM to exit."""
        start_time = time.perf_counter()
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(TIMEOUT_S)
        return (time.perf_counter() - start_time) * 1e3

    def cpu_s(self):
        return cpu_s(self.process.pid)

    def page_faults(self):
        """The number of minor page faults so far, which counts pages touched for the first time."""
        return int(Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()[7])

    def rss_mib(self):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"VmRSS:\s+(\d+)", status)[1]) / 1024

    def live_memory_kib(self):
        """The memory that the broker needs for its current state."""
        return self.rss_mib() * 1024

    def descriptors(self):
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))

    def bytes_from_disk(self):
        """The bytes that the broker has read from disk rather than from the page cache."""
        return int(
            re.search(
                r"^read_bytes: (\d+)", Path(f"/proc/{self.process.pid}/io").read_text(), re.M
            )[1]
        )

    def segment_files(self, topic):
        """The segment files of partition 0."""
        return sorted((self.work_dir / "data" / f"{topic}-0").glob("*.log"))

    def create_topic(self, name, partitions, **configs):
        """In `configs`, underscores stand for the dots in Kafka's names."""
        wire.create_topic(
            self.port,
            name,
            partitions,
            {key.replace("_", "."): value for key, value in configs.items()},
        )

    def delete_topic(self, name):
        wire.delete_topic(self.port, name)

    def kill(self):
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def discard(self):
        self.kill()
        shutil.rmtree(self.work_dir, ignore_errors=True)


class Ottla(Broker):
    name = "ottla"

    def command(self):
        binary, data = os.environ["OTTLA_BINARY"], str(self.work_dir / "data")
        # Delete files promptly, as for Kafka, so that the next run reuses page cache memory,
        # as it does with the null broker.
        delays = [
            "--set",
            "log.segment.delete.delay.ms=1000",
            "--set",
            "group.initial.rebalance.delay.ms=0",
        ]
        place = ["--port", str(self.port)]
        if self.membership:
            place = [word for one in self.membership.settings(self.port) for word in ("--set", one)]
        return [binary, "--data-dir", data, *place, "--http-port", "0", *delays]


class LocalOttla(Ottla):
    """Several nodes in one process, on consecutive ports."""

    def __init__(self, work, nodes):
        super().__init__(work)
        self.nodes = nodes
        while [free_port() - self.port for _ in range(1, nodes)] != list(range(1, nodes)):
            self.port = free_port()

    def command(self):
        return [*super().command(), "--brokers", str(self.nodes)]


class Null(Broker):
    """The null broker has no CreateTopics: every topic exists, with the partition count given at
    startup."""

    name = "null"

    def __init__(self, work):
        super().__init__(work)
        self.partitions = 1

    def command(self):
        return [os.environ["NULL_BROKER"], str(self.port), str(self.work_dir), str(self.partitions)]

    def segment_files(self, topic):
        return [self.work_dir / f"{topic}-0"]

    def create_topic(self, name, partitions, **configs):
        if partitions != self.partitions:
            self.partitions = partitions
            self.stop()
            self.start()

    def delete_topic(self, name):
        self.stop()
        for file in self.work_dir.glob(f"{name}-*"):
            file.unlink()
        self.start()


class Kafka(Broker):
    """A combined broker and controller with the JVM options of Kafka's start script."""

    name = "kafka"
    JVM = """-Xmx1G -Xms1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20
        -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent
        -Djava.awt.headless=true""".split()

    def __init__(self, work, membership=None):
        super().__init__(work, membership)
        place = (membership or Membership(1, {1: free_port()})).settings(self.port)
        if membership:
            # When all nodes stop, the last would wait five minutes for a quorum that is gone.
            place.append("controlled.shutdown.enable=false")
        (self.work_dir / "server.properties").write_text(
            "\n".join(place) + "\n"
            f"log.dirs={self.work_dir / 'data'}\noffsets.topic.replication.factor=1\n"
            "transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n"
            "share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n"
            # Delete files promptly, so that deleted topics do not share the disk with later runs.
            "log.segment.delete.delay.ms=1000\ngroup.initial.rebalance.delay.ms=0\n"
        )
        (self.work_dir / "log4j2.properties").write_text("rootLogger.level=WARN\n")
        self.format_ms = self.format()

    def java(self, *args):
        log4j = f"-Dlog4j2.configurationFile={self.work_dir / 'log4j2.properties'}"
        return ["java", *self.JVM, log4j, "-cp", f"{os.environ['KAFKA_LIBS']}/*", *args]

    def format(self):
        properties = str(self.work_dir / "server.properties")
        start_time = time.perf_counter()
        command = self.java(
            "kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qk", "-c", properties
        )
        subprocess.run(command, check=True, capture_output=True)
        return (time.perf_counter() - start_time) * 1e3

    def command(self):
        return self.java("kafka.Kafka", str(self.work_dir / "server.properties"))

    def live_memory_kib(self):
        """The heap in use after a full GC. The heap is preallocated, so resident memory would
        mostly measure garbage."""

        def jcmd(action):
            command = ["jcmd", str(self.process.pid), action]
            return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

        jcmd("GC.run")
        return int(re.search(r"heap\s+total \d+K, used (\d+)K", jcmd("GC.heap_info"))[1])


KINDS = {kind.name: kind for kind in (Null, Kafka, Ottla)}
