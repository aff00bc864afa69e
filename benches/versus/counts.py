"""Measures the loads in instructions instead of seconds (`--instructions`), using callgrind. The
counts are insensitive to machine load. They exclude the kernel, where the null broker spends most
of its time, so they show how much work Ottla adds, not how much slower it is."""

import re
from pathlib import Path

import loads

# Only this share of a load is run, because programs are about fifty times slower under callgrind.
RECORD_SHARE = 0.1


def run(load, kind, work, scale):
    """Runs the load once on one broker and twice on another. The difference excludes startup and
    shutdown."""
    records = load.scaled_records(scale * RECORD_SHARE)
    (once, bare), (twice, _) = (
        count_instructions(load, kind(work), records, times) for times in (1, 2)
    )
    unit, amount = (
        ("instructions/request", records)
        if load.per_request
        else ("10⁶ instructions/GB", records * load.size / 1e3)
    )
    figure = loads.Figure(load.name, unit, (twice - once) / amount)
    yield figure
    if bare is not None:
        yield loads.without_decompression(figure, kind, bare / amount)


def count_instructions(load, broker, records, times):
    """Returns the broker's instructions from startup to shutdown, and those of bare decompression
    of its log."""
    topic, profile = "counted", broker.work_dir / "callgrind"
    callgrind = ["valgrind", "--quiet", "--tool=callgrind", f"--callgrind-out-file={profile}"]

    def count_decompression(passes):
        loads.decompress(broker, topic, passes, callgrind)
        return read_total(profile)

    broker.start()
    broker.create_topic(topic, load.partitions)
    broker.stop()
    broker.start(callgrind)
    loads.prepare(load, broker, topic, records)
    for _ in range(times):
        loads.drive(load, broker, topic, records)
    broker.stop()
    used = read_total(profile)
    bare = (
        count_decompression(1) - count_decompression(0)
        if load.codec != "none" and times == 1
        else None
    )
    broker.discard()
    return used, bare


def read_total(profile):
    return int(re.search(r"^totals: (\d+)", Path(profile).read_text(), re.M)[1])
