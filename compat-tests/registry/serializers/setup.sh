#!/bin/bash
# setup.sh : a Python environment with Confluent's serializers and protoc. Prints its directory.
set -eu
packages=("confluent-kafka[avro,json,protobuf]==$CONFLUENT_KAFKA" "fastavro==$FASTAVRO" "jsonschema==$PYTHON_JSONSCHEMA"
  "protobuf==$PYTHON_PROTOBUF")
room=$OTTLA_CACHE/serializers-$(sha256sum <<< "${packages[*]} $GRPCIO_TOOLS" | head -c 12)
if [ ! -f "$room/complete" ]; then
  rm -rf "$room"
  python3 -m venv "$room"
  install=("$room/bin/pip" -q --disable-pip-version-check install --no-compile)
  "${install[@]}" "${packages[@]}"
  "${install[@]}" --no-deps "grpcio-tools==$GRPCIO_TOOLS"
  touch "$room/complete"
fi >&2
echo "$room"
