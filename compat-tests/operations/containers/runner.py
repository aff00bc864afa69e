"""Runs tests, each in an engine without containers, or shows that they notice defects."""

import sys
from dataclasses import dataclass
from functools import partial

import verdicts
from podman import IMAGE, NETWORK, NUMBERED_IMAGE, containers, host_file, podman
from verdicts import Test


@dataclass(frozen=True)
class Defect:
    """An instruction that spoils the image, a test that has to fail then, and what it has to say."""

    name: str
    instruction: str
    test: str
    complaint: str


FORGETFUL_START = "RUN sed -i '1a rm -rf /var/lib/kafka/data/*' /etc/confluent/docker/configure"


def run_and_clean_up(test: Test) -> None:
    try:
        test()
    except Exception:
        for container in containers():
            print(f"--- {container.name}\n{container.log()}", file=sys.stderr)
        raise
    finally:
        podman("rm", "--all", "--force", "--time=0", "--volumes")


def check_defect(defect: Defect, test: Test) -> None:
    recipe = host_file(f"FROM sound\n{defect.instruction}\n")
    options = ["--format=docker", "--isolation=chroot", "--pull-never", f"--file={recipe}"]
    spoiled = podman("build", "--quiet", *options, recipe.parent).split()[-1]
    podman("tag", spoiled, *(f"docker.io/library/{name}" for name in (IMAGE, NUMBERED_IMAGE)))
    verdicts.detects(test, defect.complaint)()


def main(tests: dict[str, Test], defects: list[Defect]) -> None:
    podman("network", "create", NETWORK)
    podman("tag", IMAGE, "sound")
    tests = {name: partial(run_and_clean_up, test) for name, test in tests.items()}
    verdicts.main(tests, {defect.name: partial(check_defect, defect, tests[defect.test]) for defect in defects})
