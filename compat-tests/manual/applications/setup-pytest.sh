#!/bin/bash
# setup-pytest.sh : the wheels that start/first-test.md installs. Prints their directory.
set -eu
room=$OTTLA_CACHE/manual-wheels-$PYTEST-$CONFLUENT_KAFKA
if [ ! -f "$room/complete" ]; then
  pip=$("$COMPAT_TESTS/manual/setup.sh")/bin/pip
  "$pip" -q --disable-pip-version-check download --dest "$room" "pytest==$PYTEST" "confluent-kafka==$CONFLUENT_KAFKA"
  touch "$room/complete"
fi >&2
echo "$room"
