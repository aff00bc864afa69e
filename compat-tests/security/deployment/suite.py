"""The suite `security-deployment`. Importing a module adds its tests. The helpers are those of `security`."""

import os
from pathlib import Path

import crowds  # noqa: F401
import rolling  # noqa: F401
import switches  # noqa: F401
from plan import main
from real_clients import add_tests, program

CACHE, SOURCES = Path(os.environ["OTTLA_CACHE"]), Path(__file__).with_name("clients")
PYTHONS = {
    "kafka-python": f"kafka-python-{os.environ['KAFKA_PYTHON']}/python",
    "aiokafka": f"aiokafka-{os.environ['AIOKAFKA']}",
}
NODE = {"NODE_PATH": f"{CACHE}/kafkajs-{os.environ['KAFKAJS']}/node_modules"}

for name, directory in PYTHONS.items():
    add_tests(name, program(CACHE / directory / "bin/python", "-BI", SOURCES / "with_python.py", name))
add_tests("kafkajs", program("node", SOURCES / "with_kafkajs.js", variables=NODE))
add_tests("sarama", program(f"{os.environ['CLIENTS']}/sarama"))

main(3, {})
