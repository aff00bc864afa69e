"""What the name, the variables and the scripts of a Kafka image mean for a child process."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from typing import Any, NoReturn

from ._process import BROKER_VARIABLE, OttlaError

OLDEST_RELEASE = (3, 0)
NEWEST_RELEASE = (4, 4)
IMAGE = re.compile(r"(?:^|/)(?:(?:apache|bitnami\w*)/kafka(?:-native)?|(cp-kafka|cp-server|confluent-local)):(\d+)\.(\d+)")
# `--as-kafka` offers only what a release has by default.
EARLY_ACCESS = re.compile(
    r"KAFKA_(CFG_)?((UNSTABLE_\w+|GROUP_COORDINATOR_NEW)_ENABLE=true|(GROUP_SHARE|GROUP_STREAMS|SHARE)_"
    r"|GROUP_COORDINATOR_REBALANCE_PROTOCOLS=.*(consumer|share|streams))",
    re.IGNORECASE,
)
# Addresses, directories and the quorum hold only inside a container.
CONTAINER_ONLY = re.compile(
    r"KAFKA_(CFG_)?((ADVERTISED_)?LISTENERS|PROCESS_ROLES|(METADATA_)?LOG_DIRS?|ZOOKEEPER_.*|CONTROLLER_(QUORUM_.*|LISTENER_NAMES))"
)
LISTENER = re.compile(r"([\w-]+)://[^,]*:(\d+)")
SCRIPT = re.compile(
    r"(?:.*/)?kafka-(topics|configs|acls|(?:\w+-)?groups|get-offsets|console-(?:consumer|producer)|broker-api-versions|log-dirs|features)"
    r"(?:\.sh)?"
)
# Blanks, a continued line, or a piece of a word: in single quotes, in double quotes, escaped or plain.
SHELL_PIECE = re.compile(r"""([ \t]+)|\\\n|'([^']*)'|"((?:[^"\\$`]|\\.)*)"|\\(.)|([^\s'"\\|&;<>(){}$`#~]+)""", re.DOTALL)


def refuse(what: str) -> NoReturn:
    raise OttlaError(f"{what} needs a real container, but Ottla runs as a child process here; use Testcontainers for this test")


def release_of(image: str, variables: Mapping[str, str]) -> str | None:
    found = IMAGE.search(image)
    if not found or "OTTLA_TEST_AS_KAFKA" in variables:
        return None
    if any(EARLY_ACCESS.match(f"{name}={value}") for name, value in variables.items()):
        return None
    # Confluent's 7.N is Kafka's 3.N.
    major = int(found[2]) - (4 if found[1] else 0)
    release = max((major, int(found[3])), OLDEST_RELEASE)
    return f"{release[0]}.{release[1]}" if release <= NEWEST_RELEASE else None


def local_variables(variables: Mapping[str, str], client_port: int, fixed_ports: Mapping[int, int]) -> dict[str, str]:
    if "," in variables.get("KAFKA_CONTROLLER_QUORUM_VOTERS", ""):
        refuse("a quorum of several voters")
    local = {name: value for name, value in variables.items() if BROKER_VARIABLE.match(name) and not CONTAINER_ONLY.fullmatch(name)}
    local["KAFKA_LISTENERS"] = _local_listeners(variables, client_port, fixed_ports)
    if local.get("KAFKA_AUTHORIZER_CLASS_NAME") == "kafka.security.authorizer.AclAuthorizer":
        local["KAFKA_AUTHORIZER_CLASS_NAME"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    return local


def _local_listeners(variables: Mapping[str, str], client_port: int, fixed_ports: Mapping[int, int]) -> str:
    """The clients' listener comes first, because the ready line names that one."""
    controllers = variables.get("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER").split(",")
    listeners = LISTENER.findall(variables["KAFKA_LISTENERS"])
    ports = {name: int(port) for name, port in listeners if name not in controllers}
    if client_port not in ports.values():
        raise OttlaError(f"KAFKA_LISTENERS has no listener for clients on the port {client_port}")
    names = sorted(ports, key=lambda name: ports[name] != client_port)
    return ",".join(f"{name}://localhost:{fixed_ports.get(ports[name], 0)}" for name in names)


def _address_for(line: str, variables: Mapping[str, object], ready: Mapping[str, Any]) -> str:
    """ZooKeeper asks for no login, and as a rule neither does the inter-broker listener."""
    ports = dict(LISTENER.findall(str(variables["KAFKA_LISTENERS"])))
    port = ports.get(variables.get("KAFKA_INTER_BROKER_LISTENER_NAME"))
    is_internal = re.search(rf" --(zookeeper|authorizer-properties|(bootstrap-server|broker-list)[ =]\S*:{port})\b", line)
    return ready["inter_broker" if is_internal and "inter_broker" in ready else "bootstrap"]


def _shell_words(line: str) -> list[str] | None:
    """None if the line needs more of a shell than its quoting. `shlex` would take a pipe or a variable for text."""
    words: list[str] = []
    rest, is_in_word = line.strip(), False
    while rest:
        piece = SHELL_PIECE.match(rest)
        if not piece:
            return None
        rest = rest[piece.end() :]
        if piece[1]:
            is_in_word = False
        elif piece.lastindex:
            text = re.sub(r'\\(?:\n|(["\\$`]))', r"\1", piece[3]) if piece[3] else piece[piece.lastindex]
            words.append((words.pop() if is_in_word else "") + text)
            is_in_word = True
    return words


def tool_arguments(command: str | Sequence[str], variables: Mapping[str, object], ready: Mapping[str, Any]) -> list[str]:
    """Only Kafka's client scripts run, since anything else would act on this machine."""
    words = shlex.split(command) if isinstance(command, str) else list(command)
    if len(words) == 3 and re.fullmatch(r"(\S*/)?(ba)?sh -[el]*c", " ".join(words[:2])):
        words = _shell_words(words[2]) or words
    script = SCRIPT.fullmatch(words[0]) if words else None
    if not script:
        refuse(f"the command {words}, which is none of Kafka's client scripts,")
    arguments = ["tools", script[1], "--bootstrap-server", _address_for(" ".join(words), variables, ready)]
    rest = iter(words[1:])
    for word in rest:
        if not re.match(r"--(bootstrap-server|broker-list|zookeeper|authorizer-properties)(=|$)", word):
            arguments.append(word)
        elif "=" not in word:
            next(rest, None)
    return arguments
