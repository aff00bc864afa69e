#!/bin/bash
# setup.sh : confluent-kafka-python's tests from Debian's source package, since PyPI's has none, and a Python that sees Debian's build
set -eu
packages=("pytest==$PYTEST" "pytest-timeout==$PYTEST_TIMEOUT" "fastavro==$FASTAVRO" "jsonschema==$PYTHON_JSONSCHEMA"
  "protobuf==$REGISTRY_TESTS_PROTOBUF" "requests==$PYTHON_REQUESTS")
room=$OTTLA_CACHE/registry-python-tests-$REGISTRY_TESTS_PYTHON
grep -sqxF "${packages[*]}" "$room/complete" && exit 0
rm -rf "$room"; mkdir -p "$room"/apt/{lists/partial,parts}; cd "$room/apt"
# The machine's own mirror, with lists of its sources that stay in this folder.
apt-get indextargets --format 'deb-src $(REPO_URI) $(RELEASE) main' 'Label: Debian' | sort -u > sources.list
apt=(apt-get -q -o "Dir::Etc::SourceList=$PWD/sources.list" -o "Dir::Etc::SourceParts=$PWD/parts" -o "Dir::State::Lists=$PWD/lists"
  -o "Dir::Cache=$PWD")
"${apt[@]}" update
"${apt[@]}" source --download-only python-confluent-kafka
cd "$room"
tar xf "apt/python-confluent-kafka_$REGISTRY_TESTS_PYTHON.orig.tar.xz" --strip-components=1 --wildcards '*/tests'
# Without trivup the fixtures cannot download and start a Kafka of their own.
sed -i '/^from trivup/d' tests/integration/cluster_fixture.py
/usr/bin/python3 -m venv --system-site-packages python
python/bin/pip -q --disable-pip-version-check install "${packages[@]}"
rm -rf apt; echo "${packages[*]}" > complete
