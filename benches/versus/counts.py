"""The loads in instructions instead of seconds (`--instructions`), counted by callgrind. A busy machine hardly
changes them. They leave out the kernel, where the null broker spends most of its time, so they tell what Ottla
adds and whether that grows, not how much slower it is.
Lives here: what is counted. May not live here: what is sent and read."""

import re
from pathlib import Path

import loads

# Share of a load's records that is counted: a program runs some fifty times slower under callgrind.
SHARE = 0.05


def run(load, kind, work, scale):
    """The difference of two lives of a broker, with the load once and twice, leaves out its start and stop."""
    records = max(1000, int(load.records * scale * SHARE))
    (once, bare), (twice, _) = (life(load, kind(work), records, times) for times in (1, 2))
    unit, amount = ("instructions/request", records) if load.per_request else \
        ("10⁶ instructions/GB", records * load.size / 1e3)
    figure = loads.Figure(load.name, unit, (twice - once) / amount)
    yield figure
    if bare is not None:
        yield from loads.beside_decompression(figure, kind, bare / amount)


def life(load, broker, records, times):
    """Instructions of the broker from its start to its stop, and those of the bare decompression of its log."""
    topic, profile = "counted", broker.room / "callgrind"
    callgrind = ["valgrind", "--quiet", "--tool=callgrind", f"--callgrind-out-file={profile}"]

    def decompression(passes):
        loads.decompress(broker, topic, passes, callgrind)
        return total(profile)

    broker.start()
    broker.create_topic(topic, load.partitions)
    broker.stop()
    broker.start(callgrind)
    loads.prepare(load, broker, topic, records)
    for _ in range(times):
        loads.drive(load, broker, topic, records)
    broker.stop()
    used = total(profile)
    bare = decompression(1) - decompression(0) if load.codec != "none" and times == 1 else None
    broker.discard()
    return used, bare


def total(profile):
    return int(re.search(r"^totals: (\d+)", Path(profile).read_text(), re.M)[1])
