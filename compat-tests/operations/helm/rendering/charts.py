"""Ottla's chart, that of 0.4.0, and applications that depend on them."""

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

DEPLOY = Path(os.environ["REPOSITORY"]) / "deploy"
CHART = DEPLOY / "helm/ottla"
OLD_CHART = Path(os.environ["OLD_CHART"])


def run(*command, stdin="", seconds=600):
    """The standard output of a command that has to succeed."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=seconds)
    assert result.returncode == 0, f"`{' '.join(map(str, command))[:100]}` ended with {result.returncode}: {result.stderr[-800:]}"
    return result.stdout


def new_folder():
    return Path(tempfile.mkdtemp(dir=os.environ["WORK"]))


def application(*aliases, chart=CHART, objects=()):
    """The chart `shop` as `helm create` makes it, but without pods. It depends on Ottla's once, or else once for each alias."""
    shop = new_folder() / "shop"
    run("helm", "create", shop)
    shutil.rmtree(shop / "templates/tests")
    for name in ("deployment.yaml", "NOTES.txt"):
        (shop / "templates" / name).unlink()
    for number, it in enumerate(objects):
        (shop / f"templates/{number}.yaml").write_text(json.dumps(it))
    shutil.copytree(chart, shop / "charts/ottla")
    dependencies = [{"name": "ottla", "version": ">=0.0.0-0", "alias": alias} for alias in aliases]
    (shop / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}))
    return shop
