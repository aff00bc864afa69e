#!/bin/bash
# setup.sh : what test-faults needs, and three releases of Kafka Streams. Prints those releases.
set -eu
"$(dirname "$(readlink -f "$0")")/../../test-faults/setup.sh" > /dev/null
# 3.6 knows no TRANSACTION_ABORTABLE, and 3.9 keeps its epoch from one transaction to the next.
for release in $(grep -o '\b3\.[69]\.[0-9]*' <<< "$KAFKA_RELEASES") "$KAFKA_STREAMS"; do
  KAFKA_STREAMS=$release "$COMPAT_TESTS/clients/streams/setup.sh" >&2
  echo "$release"
done
