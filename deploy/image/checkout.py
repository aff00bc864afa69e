"""What the image and a release both take from this checkout."""

import os
import subprocess
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")).resolve()
# Testcontainers for Node and Python read a Confluent Platform version from the tag.
CONFLUENT_TAG = "8.4.0"


def release_binary() -> Path:
    # An image or a release holds this checkout's build, whichever binary the tests are given.
    variables = {**os.environ, "OTTLA_BIN": "", "CARGO_TARGET_DIR": str(TARGET)}
    path = subprocess.check_output([REPOSITORY / "kits/binary"], env=variables, text=True)
    return Path(path.rstrip("\n"))
