"""Group commit: acknowledged requests per second with `flush.messages=1`, for one producer and for
many. Each producer (`benches/producers.rs`) keeps one single-record request in flight, with
acks=all, to the same partition."""

import os
import re
import subprocess

import loads
from rows import WITH_LIMIT, Row

PRODUCERS_MAX = 64
SECONDS = 0.7
# Must match the topic in benches/support/mod.rs.
TOPIC = "measured"


def run(broker, scale, run_id):
    broker.create_topic(TOPIC, 1, flush_messages="1")
    loads.wait_until_quiet(broker)
    for producers in (PRODUCERS_MAX, 1):
        meter = loads.Meter(broker)
        rate = requests_per_s(broker, producers, max(0.2, SECONDS * scale))
        name = f"flush.messages=1, producers: {producers}"
        yield loads.Figure(name, "requests/s", rate, others=meter.others())
    broker.delete_topic(TOPIC)


def requests_per_s(broker, producers, seconds):
    command = [os.environ["PRODUCERS"], str(broker.port), str(producers), str(int(seconds * 1000))]
    output = subprocess.run(
        command, stdout=subprocess.PIPE, text=True, timeout=60, check=True
    ).stdout
    return float(re.search(r"([\d.]+) requests/s", output)[1])


ROWS = {"commit": Row(f"flush.messages=1 for {PRODUCERS_MAX} producers and for 1", run, WITH_LIMIT, "node")}
