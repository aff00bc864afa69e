#!/bin/bash
# setup.sh : Helm, a Python with PyYAML, and the chart of 0.4.0, whose commit must be in this clone's history
set -eu -o pipefail
room=$OTTLA_CACHE/helm-$HELM-$PYYAML
[ -f "$room/complete" ] && exit 0
command -v micromamba || { echo "install micromamba, which fetches Helm" >&2; exit 1; }
rm -rf "$room"
micromamba create --yes --quiet --prefix "$room" --override-channels --channel conda-forge "kubernetes-helm=$HELM"
python3 -m venv "$room/python"
"$room/python/bin/pip" -q --disable-pip-version-check install "PyYAML==$PYYAML"
mkdir "$room/0.4.0"
git -C "$REPOSITORY" archive "$OTTLA_OLD_CHART:deploy/helm/ottla" | tar -x -C "$room/0.4.0"
touch "$room/complete"
