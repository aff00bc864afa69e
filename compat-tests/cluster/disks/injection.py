"""Makes a running node's system calls hang or fail, with strace. The calls that were hit are in `injected`, beside its log."""

import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from replicas import Broker
from runner import eventually, expect

SYNCS = "fsync,fdatasync"
ALL_CALLS = f"%file,%fstat,fstatfs,getdents64,/^p?(read|write)(64|v|v2)?$,sendfile,fallocate,ftruncate,{SYNCS}"


def trace_of(node: Broker) -> Path:
    return node.host.directory / "injected"


def check_traced(node: Broker, tracer: subprocess.Popen) -> None:
    if not node.is_running():
        return
    if tracer.poll() is not None:
        raise RuntimeError(f"strace of {node} exited with {tracer.returncode}")
    for status in Path(f"/proc/{node.process.pid}/task").glob("*/status"):
        assert f"TracerPid:\t{tracer.pid}\n" in status.read_text(), f"strace has not attached to {status.parent}"


@contextmanager
def injecting(calls: str, effect: str, paths: dict[Broker, list[Path]]) -> Iterator[None]:
    """Calls that are still held at the end go on and succeed."""
    tracers = {}
    try:
        for node, own in paths.items():
            rules = ["--signal=none", f"--trace={calls}", f"--inject={calls}:{effect}", *(f"--trace-path={path}" for path in own)]
            tracers[node] = subprocess.Popen(["strace", "-fqqy", "-o", trace_of(node), f"--attach={node.process.pid}", *rules])
        eventually(lambda: [check_traced(node, tracer) for node, tracer in tracers.items()])
        yield
    finally:
        for tracer in tracers.values():
            tracer.kill()
        for tracer in tracers.values():
            tracer.wait()


def hanging(directories: dict[Broker, Path], calls: str = ALL_CALLS, future_names: tuple[str, ...] = ()) -> AbstractContextManager:
    """strace matches only whole paths. So this holds the calls on what a directory has now, on drafts of that, and on `future_names`."""

    def paths_in(directory: Path) -> list[Path]:
        present = eventually(lambda: list(directory.rglob("*")))
        return [directory, *present, *(Path(f"{path}.tmp") for path in present), *(directory / name for name in future_names)]

    return injecting(calls, "delay_enter=3600s", {node: paths_in(directory) for node, directory in directories.items()})


def wait_until_hit(node: Broker, path: Path) -> None:
    eventually(lambda: expect(str(path) in trace_of(node).read_text(), True, f"{node} has made a call on {path}"))
