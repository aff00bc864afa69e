"""What the image and a release both take from this checkout."""

import os
import subprocess
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")).resolve()
# Testcontainers for Node and Python read a Confluent Platform version from the tag.
CONFLUENT_TAG = "8.4.0"


def release_binary() -> Path:
    command = ["cargo", "build", "--release", "--locked", "-p", "ottla", f"--target-dir={TARGET}"]
    subprocess.run(command, cwd=REPOSITORY, check=True)
    return TARGET / "release/ottla"
