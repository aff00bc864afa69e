#!/bin/bash
# tests.sh BOOTSTRAP [PATTERN] : the tests in the file `tests`, whose clients deal with several leaders and coordinators
# at once. The chains copy 5000 records instead of 500 000.
set -u
here=$(dirname "$(readlink -f "$0")")
cd "$WORK" || exit 2
export KGO_SEEDS=$1 KGO_TEST_RF=3 KGO_TEST_RECORDS=5000 KGO_LOG_LEVEL=none
go_test() { # go_test LOG PATTERN
  "$OTTLA_CACHE/franz-go-kgo-$FRANZ_GO/kgo.test" -test.v -test.timeout 900s -test.parallel 2 -test.run "$2" > "$1" 2>&1
  "$SUPPORT/go/verdicts.sh" "$1"
}
go_test tests.log "${2:-^($(paste -sd '|' "$here/tests"))\$}"
# It does not wait for a coordinator that is loading, so it comes last.
[ $# -gt 1 ] || go_test offsets.log '^TestShareGroupOffsetsAdmin$'
