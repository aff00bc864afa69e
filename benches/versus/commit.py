"""Group commit: acknowledged requests per second with `flush.messages=1`, for one producer and for
many. Each producer (`benches/producers.rs`) keeps one single-record request in flight, with
acks=all, to the same partition."""

import os
import re
import subprocess

import loads

PRODUCERS_MAX = 64
SECONDS = 5
# Must match the topic in benches/support/mod.rs.
TOPIC = "measured"


def run(broker, scale, run_id):
    """Skips the null broker, which never flushes."""
    if broker.name == "null":
        return
    broker.create_topic(TOPIC, 1, flush_messages="1")
    rates = {}
    for producers in (1, PRODUCERS_MAX):
        meter = loads.Meter(broker)
        rates[producers] = requests_per_s(broker, producers, max(0.5, SECONDS * scale))
        yield loads.Figure(
            f"flush.messages=1, producers: {producers}",
            "requests/s",
            rates[producers],
            others=meter.others(),
        )
    yield loads.Figure(
        f"flush.messages=1, producers: {PRODUCERS_MAX} ÷ 1",
        "ratio",
        rates[PRODUCERS_MAX] / rates[1],
        others=meter.others(),
    )
    broker.delete_topic(TOPIC)


def requests_per_s(broker, producers, seconds):
    command = [os.environ["PRODUCERS"], str(broker.port), str(producers), str(int(seconds * 1000))]
    output = subprocess.run(
        command, stdout=subprocess.PIPE, text=True, timeout=60, check=True
    ).stdout
    return float(re.search(r"([\d.]+) requests/s", output)[1])
