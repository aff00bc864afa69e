"""What a node tells its operator: the log, /health and /metrics."""

import http.client
import json
import re
from contextlib import closing
from pathlib import Path

from replicas import HTTP_PORT, Broker
from runner import expect
from wire import TIMEOUT_SECONDS

STALLED = "ottla_log_directory_stalled"


def get(node: Broker, path: str) -> tuple[int, str]:
    with closing(http.client.HTTPConnection(node.host.outer_ip, HTTP_PORT, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def gauge(node: Broker, name: str) -> dict[str, float]:
    """The value of each series, by its labels."""
    status, text = get(node, "/metrics")
    expect(status, 200, f"/metrics of {node}")
    return {labels: float(value) for labels, value in re.findall(rf"(?m)^{name}(\{{.*\}})? (\S+)$", text)}


def check_flagged(node: Broker, name: str, flagged: list[Path]) -> None:
    """The gauge has one series for each log directory, which is 1 only for those that are `flagged`."""
    series = gauge(node, name)
    for directory in str(node.settings["log.dirs"]).split(","):
        values = [value for labels, value in series.items() if f'"{directory}"' in labels]
        expect(values, [int(Path(directory) in flagged)], f"{name} of {directory}")


def check_logged(node: Broker, *words: object) -> None:
    assert any(all(str(word) in line for word in words) for line in node.output().splitlines()), f"{node} has not logged {words}"


def check_warns(node: Broker, subject: object = "") -> None:
    status, body = get(node, "/health")
    warnings = json.loads(body).get("warnings", [])
    assert status == 200 and any(str(subject) in warning for warning in warnings), f"/health of {node} says {status} {body}"


def check_not_ready(node: Broker, phase: str) -> None:
    status, body = get(node, "/health")
    expect((status, json.loads(body)["phase"]), (503, phase), f"/health of {node}")


def check_healthy(node: Broker) -> None:
    status, body = get(node, "/health")
    assert status == 200 and not json.loads(body).get("warnings"), f"/health of {node} says {status} {body}"


def check_stalled(node: Broker, directory: Path) -> None:
    check_logged(node, "log directory is stalled", directory)
    check_flagged(node, STALLED, [directory])
    if str(node.settings["log.dirs"]) == str(directory):
        check_not_ready(node, "no_working_directory")
    else:
        check_warns(node, directory)


def check_answers_again(node: Broker, directory: Path) -> None:
    check_logged(node, "log directory answers again", directory)
    check_flagged(node, STALLED, [])
    check_healthy(node)
