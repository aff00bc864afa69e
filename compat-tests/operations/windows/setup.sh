#!/bin/bash
# setup.sh : Windows' Python, Java and Node, and a client for each side of Wine. Prints its directory.
set -eu
packages=("pytest==$PYTEST" "confluent-kafka==$CONFLUENT_KAFKA")
room=$OTTLA_CACHE/windows-$(sha256sum <<< "${packages[*]} $WINDOWS_PYTHON $WINDOWS_JAVA $WINDOWS_NODE" | head -c 12)
if [ ! -f "$room/complete" ]; then
  command -v micromamba || { echo "install micromamba, which fetches the programs for Windows"; exit 1; }
  rm -rf "$room"
  micromamba create --yes --quiet --prefix "$room/windows" --platform win-64 --override-channels --channel conda-forge \
    "python=$WINDOWS_PYTHON" "openjdk=$WINDOWS_JAVA" "nodejs=$WINDOWS_NODE"
  python3 -m venv "$room/linux"
  pip=("$room/linux/bin/pip" -q --disable-pip-version-check install)
  "${pip[@]}" "confluent-kafka==$CONFLUENT_KAFKA"
  # pip judges pytest's need of colorama by the system that it runs on.
  "${pip[@]}" --target "$room/site" --platform win_amd64 --python-version "$WINDOWS_PYTHON" --only-binary :all: "${packages[@]}" colorama
  touch "$room/complete"
fi >&2
echo "$room"
