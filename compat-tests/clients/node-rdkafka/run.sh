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
  node "$here/verdicts.js" "$report"
}
# the specs take this topic for granted
node -e '
  const admin = require("./").AdminClient.create({ "metadata.broker.list": process.env.KAFKA_HOST });
  admin.createTopic({ topic: "test", num_partitions: 1, replication_factor: 1 }, (error) => {
    if (error) throw error;
    admin.disconnect();
  });' 2> "$WORK/mocha.log" || exit 2
# These use the consume loop too. Each gets a process, so that a consumer which does not disconnect ends no other spec.
looping=('messages: empty buffer key' 'messages: empty key' 'messages: null key' 'offset_commit_cb true' 'offset_commit_cb function'
  'Producer Cooperative sticky')
specs 200 --grep "consumeLoop|consumeOnce$(printf '|%s' "${looping[@]}")" --invert
for name in "${looping[@]}"; do specs 70 --grep "$name"; done
