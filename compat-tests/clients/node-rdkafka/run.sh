#!/bin/bash
# run.sh HOST:PORT : node-rdkafka's own end-to-end specs, without those that README.md names. It may hang at its exit.
set -u
here=$(dirname "$(readlink -f "$0")")
cd "$OTTLA_CACHE/node-rdkafka-$NODE_RDKAFKA/package" || exit 2
export KAFKA_HOST=$1
specs() { # specs SECONDS OPTION...
  local report
  report=$(mktemp "$WORK/report-XXXX.json")
  timeout "$1" npx mocha --exit --timeout 30000 --reporter json "${@:2}" 'e2e/*.spec.js' > "$report" 2>> "$WORK/mocha.log"
  node "$here/verdicts.js" "$report" || exit 2
}
# the specs take this topic for granted
node -e '
  const admin = require("./").AdminClient.create({ "metadata.broker.list": process.env.KAFKA_HOST });
  admin.createTopic({ topic: "test", num_partitions: 1, replication_factor: 1 }, (error) => {
    if (error) throw error;
    admin.disconnect();
  });' 2> "$WORK/mocha.log" || exit 2
# The first spec with a group gives it two seconds, in which Kafka does not always create its offsets topic.
timeout 70 node -e '
  const consumer = new (require("./").KafkaConsumer)({ "metadata.broker.list": process.env.KAFKA_HOST, "group.id": "first" });
  consumer.connect({}, () => consumer.committed([{ topic: "test", partition: 0 }], 60000, () => consumer.disconnect()));
  ' 2>> "$WORK/mocha.log" || exit 2
# These use the consume loop too. Each gets a process, so that a consumer which does not disconnect ends no other spec.
looping=('messages: null key' 'offset_commit_cb true' 'offset_commit_cb function' 'Producer Cooperative sticky')
# The client sends null for an empty buffer, so these fail on any broker.
empty='key and empty value|empty payload and empty key'
# The client often crashes in this one, in a callback of its consume loop.
crashing='restart from the committed offset'
specs 200 --grep "consumeLoop|consumeOnce|$empty|$crashing$(printf '|%s' "${looping[@]}")" --invert
for name in "${looping[@]}"; do specs 70 --grep "$name"; done
