#!/bin/bash
# setup.sh : the Python environment that the pages find on their PATH. Prints its directory.
exec "$COMPAT_TESTS/registry/serializers/setup.sh"
