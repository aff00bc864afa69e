"""Runs tests one after the other and prints a line for each, or shows that they notice defects."""

import re
import sys
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass

from podman import IMAGE, NETWORK, NUMBERED_IMAGE, containers, host_file, podman

Test = Callable[[], None]


@dataclass(frozen=True)
class Defect:
    """An instruction that spoils the image, a test that has to fail then, and what it has to say."""

    name: str
    instruction: str
    test: str
    complaint: str


FORGETFUL_START = "RUN sed -i '1a rm -rf /var/lib/kafka/data/*' /etc/confluent/docker/configure"


def failure_of(test: Test) -> str | None:
    try:
        test()
        return None
    except Exception as error:
        traceback.print_exc()
        for container in containers():
            print(f"--- {container.name}\n{container.log()}", file=sys.stderr)
        return " ".join(f"{type(error).__name__}: {error}".split())
    finally:
        podman("rm", "--all", "--force", "--time=0", "--volumes")


def oversight_of(defect: Defect, test: Test) -> str | None:
    recipe = host_file(f"FROM sound\n{defect.instruction}\n")
    options = ["--format=docker", "--isolation=chroot", "--pull-never", f"--file={recipe}"]
    spoiled = podman("build", "--quiet", *options, recipe.parent).split()[-1]
    podman("tag", spoiled, *(f"docker.io/library/{name}" for name in (IMAGE, NUMBERED_IMAGE)))
    failure = failure_of(test) or "it passes"
    return None if defect.complaint in failure else f"`{defect.test}` does not tell: {failure}"


def report(name: str, failure: str | None) -> bool:
    print(f"FAIL {name} -- {failure}" if failure else f"PASS {name}")
    return not failure


def main(tests: dict[str, Test], defects: list[Defect]) -> None:
    podman("network", "create", NETWORK)
    pattern = sys.argv[1] if sys.argv[1:] else ""
    verdicts: list[bool] = []
    if pattern == "--self-check":
        podman("tag", IMAGE, "sound")
        for defect in defects:
            verdicts.append(report(defect.name, oversight_of(defect, tests[defect.test])))
    else:
        for name in filter(re.compile(pattern).search, tests):
            began = time.monotonic()
            verdicts.append(report(name, failure_of(tests[name])))
            print(f"{time.monotonic() - began:.1f} s: {name}", file=sys.stderr)
    if not verdicts:
        sys.exit(f"no test's name matches `{pattern}`")
    sys.exit(0 if all(verdicts) else 1)
