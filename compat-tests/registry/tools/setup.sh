#!/bin/bash
# setup.sh : a Python environment with Confluent's serializers and protoc. Prints its directory.
exec "$COMPAT_TESTS/registry/serializers/setup.sh"
