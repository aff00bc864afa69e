#!/bin/bash
# kafka-python.sh : kafka-python's tests of ACLs, SASL and TLS
set -u
here=$(dirname "$(readlink -f "$0")")
room=$OTTLA_CACHE/kafka-python-$KAFKA_PYTHON
cp -r "$room/source/test" .; touch test/__init__.py
KAFKA_VERSION=$KAFKA KAFKA_ROOT=$KAFKA_PATH PYTHONPATH=.:$here timeout 400 \
  "$room/python/bin/python" -B -m pytest -p running_brokers -q --timeout=120 -rA --show-capture=no --tb=short \
  test/integration/test_{admin_integration.py::test_create_describe_delete_acls,sasl_integration.py,ssl_integration.py} > pytest.log 2>&1
sed -nE 's/^PASSED [^ ]*::(.*)$/PASS kafka-python \1/p
  s/^(FAILED|ERROR) [^ ]*::([^ ]+)( - (.*))?$/FAIL kafka-python \2 -- \4/p' pytest.log
