#!/bin/bash
# run.sh HOST:PORT NUMBERS : runs these of librdkafka's own broker tests.
# Its summary table is cut off when a failed test leaves threads behind, so the lines of each test count.
set -u
source=$OTTLA_CACHE/librdkafka-$RDKAFKA_SYS/source
mkdir -p "$WORK/tests"; cd "$WORK/tests" || exit 2
printf 'metadata.broker.list=%s\ntest.topic.random=true\ntest.timeout.multiplier=2\n' "$1" > test.conf
for file in "$source"/tests/*; do ln -sf "$file" .; done 2> /dev/null
rm -f test.conf; printf 'metadata.broker.list=%s\ntest.topic.random=true\ntest.timeout.multiplier=2\n' "$1" > test.conf
export LD_LIBRARY_PATH=$source/src:$source/src-cpp TEST_KAFKA_VERSION=$KAFKA BROKERS=$1
# -L leaves out tests that never touch a broker; three at once
TESTS=$2 ./test-runner -L -p3 > "$WORK/runner.log" 2>&1
sed -i 's/\x1b\[[0-9;]*m//g' "$WORK/runner.log"
awk -f "$SUPPORT/librdkafka/verdicts.awk" "$WORK/runner.log"
