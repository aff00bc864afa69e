#!/bin/bash
# run.sh BINARY [PATTERN] : confluent-kafka-python's own registry tests, which read $BROKERS and $SR_URL
set -eu
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
. "$SUPPORT/registry/start.sh"
cd "$OTTLA_CACHE/registry-python-tests-$REGISTRY_TESTS_PYTHON"
# The test that is left out wants 500 for an invalid schema. Confluent's registry has answered 422 since the release after 7.0.1.
COLUMNS=500 python/bin/python -B -m pytest -q -p no:cacheprovider --timeout=120 -rA --tb=short tests/integration/schema_registry \
  -k 'not test_api_get_register_schema_invalid' > "$WORK/pytest.log" 2>&1 && code=0 || code=$?
sed -nE 's/^PASSED [^ ]*::(.*)$/PASS \1/p; /^(FAILED|ERROR) [^ ]*::/ { s/^[A-Z]+ [^ ]*::/FAIL /; s/ - / -- /; p }' "$WORK/pytest.log"
exit $code
