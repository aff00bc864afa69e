"""Starts and stops the three brokers, each on a free port in a fresh directory, and reads their
resource usage."""

import os
import re
import shutil
import signal
import socket
import subprocess
import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import calls
import wire

TIMEOUT_S = 300
# These leave the environment, because Ottla would take them as settings and Kafka would not.
KAFKA_VARIABLES = {name: os.environ.pop(name) for name in list(os.environ) if name.startswith("KAFKA_")}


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


def poll(is_done, pause_s=0.0001):
    start_time = time.monotonic()
    while not is_done():
        if (waited_s := time.monotonic() - start_time) > TIMEOUT_S:
            raise TimeoutError("the brokers did not reach the expected state")
        time.sleep(max(pause_s, waited_s / 100))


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

    name = family = ""
    # Files are deleted promptly, so that the next run has the disk and reuses their page cache.
    SETTINGS = {"log.segment.delete.delay.ms": 1000, "group.initial.rebalance.delay.ms": 0}
    # A broker that several rows share gets these too, because each run waits for that deletion.
    SHARED_SETTINGS = {"log.segment.delete.delay.ms": 100, "log.initial.task.delay.ms": 0}
    # Some rows need retention by size. Retention by time would delete prepared records, whose timestamps are old.
    SHARED_SETTINGS |= {"log.retention.check.interval.ms": 5000, "log.retention.ms": -1}
    # Tracks every broker, so that none outlives the benchmark.
    instances = []

    def __init__(self, work, membership=None):
        self.instances.append(self)
        self.membership = membership
        self.port = free_port()
        self.work_dir = Path(work) / f"{self.name}-{self.port}"
        self.work_dir.mkdir(parents=True)
        self.process = None
        self.settings = dict(self.SETTINGS)
        self.nodes = [self]

    def command(self):
        raise NotImplementedError

    def start(self, wrapper=()):
        """Starts the broker and returns the milliseconds from exec to the first Metadata
        response."""
        request = calls.metadata_request()
        start_time = self.spawn(wrapper)
        with calls.connect(self.port, TIMEOUT_S, lambda: self.process.poll() is None) as connection:
            wire.round_trip(connection, request)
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
        # A wait with a timeout would poll, and so come late.
        waiter = threading.Thread(target=self.process.wait, daemon=True)
        waiter.start()
        start_time = time.perf_counter()
        self.process.send_signal(signal.SIGTERM)
        waiter.join(TIMEOUT_S)
        self.process.wait(0)
        return (time.perf_counter() - start_time) * 1e3

    def pause(self):
        """Keeps the broker from disturbing the runs of others, if it would."""

    def resume(self):
        pass

    def options(self, flag):
        return [word for key, value in self.settings.items() for word in (flag, f"{key}={value}")]

    def cpu_s(self):
        return cpu_s(self.process.pid)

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
        calls.create_topic(
            self.port,
            name,
            partitions,
            {key.replace("_", "."): value for key, value in configs.items()},
        )

    def delete_topic(self, name):
        calls.delete_topic(self.port, name)
        self.wait_for_deletion(name)

    def wait_for_deletion(self, topic):
        poll(lambda: not any((self.work_dir / "data").glob(f"{topic}-*")), 0.02)

    def kill(self):
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def log_tail(self):
        path = self.work_dir / "log"
        return path.read_text(errors="replace")[-1000:] if path.exists() else ""

    def discard(self):
        self.kill()
        shutil.rmtree(self.work_dir, ignore_errors=True)


class Ottla(Broker):
    name = family = "ottla"
    binary = os.environ.get("OTTLA_BINARY", "")

    def command(self):
        data = str(self.work_dir / "data")
        place = ["--port", str(self.port)]
        if self.membership:
            place = [word for one in self.membership.settings(self.port) for word in ("--set", one)]
        return [self.binary, "--data-dir", data, *place, "--http-port", "0", *self.options("--set")]


class LocalOttla(Ottla):
    """Several nodes in one process, on consecutive ports."""

    def __init__(self, kind, work, nodes):
        self.name, self.binary, self.node_count = kind.name, kind.binary, nodes
        super().__init__(work)
        while [free_port() - self.port for _ in range(1, nodes)] != list(range(1, nodes)):
            self.port = free_port()

    def command(self):
        return [*super().command(), "--brokers", str(self.node_count)]


class Null(Broker):
    """The null broker has one topic under every name. Another topic takes a restart."""

    name = family = "null"

    def __init__(self, work, membership=None):
        super().__init__(work, membership)
        # It has no controller, so it serves on the ports that all nodes know.
        self.id = membership.id if membership else 1
        self.ports = membership.controller_ports if membership else {1: self.port}
        self.port = self.ports[self.id]
        self.replace_topic(1)

    def command(self):
        ports = ",".join(map(str, self.ports.values()))
        args = [self.work_dir / "data", self.partitions, str(self.must_flush).lower(), self.id, ports]
        if hasattr(self.membership, "store"):
            args += [self.membership.ports["SSL"], self.membership.store]
        return [os.environ["NULL_BROKER"], *map(str, args)]

    def segment_files(self, topic):
        return [self.work_dir / "data/0"]

    def replace_topic(self, partitions, flush_messages=None):
        """Leaves the broker stopped."""
        self.kill()
        self.partitions, self.must_flush = partitions, flush_messages == "1"
        shutil.rmtree(self.work_dir / "data", ignore_errors=True)
        (self.work_dir / "data").mkdir()

    def create_topic(self, name, partitions, **configs):
        self.replace_topic(partitions, **configs)
        self.start()

    def delete_topic(self, name):
        self.replace_topic(1)


class Kafka(Broker):
    """A combined broker and controller with the JVM options of Kafka's start script."""

    name = family = "kafka"
    # No node may give up on another because all were paused.
    SHARED_SETTINGS = Broker.SHARED_SETTINGS | dict.fromkeys(
        """broker.session.timeout.ms controller.quorum.fetch.timeout.ms replica.lag.time.max.ms
        controller.quorum.request.timeout.ms replica.socket.timeout.ms request.timeout.ms""".split(),
        3_600_000,
    )
    # The last option keeps the compilers' threads alive, so that their time can be read.
    JVM = """-Xmx1G -Xms1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20
        -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent
        -Djava.awt.headless=true -XX:-UseDynamicNumberOfCompilerThreads""".split()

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
        )
        (self.work_dir / "log4j2.properties").write_text(
            "rootLogger.level=WARN\nrootLogger.appenderRef.out.ref=out\nappender.out.type=Console\nappender.out.name=out\n"
        )
        self.format()

    def java(self, *args):
        log4j = f"-Dlog4j2.configurationFile={self.work_dir / 'log4j2.properties'}"
        return ["java", *self.JVM, log4j, "-cp", f"{KAFKA_VARIABLES['KAFKA_LIBS']}/*", *args]

    def format(self):
        properties = str(self.work_dir / "server.properties")
        command = self.java(
            "kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qk", "-c", properties
        )
        subprocess.run(command, check=True, capture_output=True)

    def command(self):
        properties = str(self.work_dir / "server.properties")
        return self.java("kafka.Kafka", properties, *self.options("--override"))

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def compiler_cpu_s(self):
        nanoseconds = 0
        for task in Path(f"/proc/{self.process.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):  # Another thread has ended.
                if "CompilerThre" in (task / "comm").read_text():
                    nanoseconds += int((task / "schedstat").read_text().split()[0])
        return nanoseconds / 1e9

    def cpu_s(self):
        """Leaves out the JVM's compilers, which fall silent in a broker that runs for days."""
        compiler_s = self.compiler_cpu_s()
        return super().cpu_s() - compiler_s

    def live_memory_kib(self):
        """The heap in use after a full GC. The heap is preallocated, so resident memory would
        mostly measure garbage."""

        def jcmd(action):
            command = ["jcmd", str(self.process.pid), action]
            return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

        jcmd("GC.run")
        return int(re.search(r"heap\s+total \d+K, used (\d+)K", jcmd("GC.heap_info"))[1])


def kind_of(argument):
    """Returns the class for an entry of --brokers, or None."""
    name, _, path = argument.partition("=")
    if not path:
        return {kind.name: kind for kind in (Null, Kafka, Ottla)}.get(name)
    if re.fullmatch(r"[\w.-]+", name) and name not in (Null.name, Kafka.name) and os.path.isfile(path):
        return type(name, (Ottla,), {"name": name, "binary": os.path.abspath(path)})
    return None
