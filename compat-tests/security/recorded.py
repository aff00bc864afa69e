"""`answers.json`: what Kafka answered where a test does not spell it out. A run on Kafka writes the file."""

import json
from pathlib import Path

from plan import CLEANUPS
from runner import IS_KAFKA

PATH = Path(__file__).with_name("answers.json")
ANSWERS = json.loads(PATH.read_text()) if PATH.exists() else {}
NEW_ANSWERS = {}


def kafkas(name: str, answer):
    """Kafka's answer under this name. On Kafka that is the given one."""
    if IS_KAFKA:
        NEW_ANSWERS[name] = answer
        return answer
    return ANSWERS[name]


def expect_like_kafka(name: str, answers: dict[str, str]) -> None:
    expected = kafkas(name, answers)
    differences = [
        f"{key}: {answers.get(key)} instead of {one}" for key, one in expected.items() if answers.get(key) != one
    ]
    assert not differences, "; ".join(differences)


def save() -> None:
    if NEW_ANSWERS:
        PATH.write_text(json.dumps(ANSWERS | NEW_ANSWERS, indent=1, sort_keys=True) + "\n")


CLEANUPS.append(save)
