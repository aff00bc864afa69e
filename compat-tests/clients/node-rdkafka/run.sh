#!/bin/bash
# run.sh HOST:PORT : node-rdkafka's own end-to-end specs, without those that README.md names. It may hang at its exit.
set -u
here=$(dirname "$(readlink -f "$0")")
cd "$OTTLA_CACHE/node-rdkafka-$NODE_RDKAFKA/package" || exit 2
export KAFKA_HOST=$1
specs() { timeout 200 npx mocha --exit --timeout 30000 --reporter json "$@" 'e2e/*.spec.js'; }
# the specs take this topic for granted
node -e '
  const admin = require("./").AdminClient.create({ "metadata.broker.list": process.env.KAFKA_HOST });
  admin.createTopic({ topic: "test", num_partitions: 1, replication_factor: 1 }, (error) => {
    if (error) throw error;
    admin.disconnect();
  });' 2> "$WORK/mocha.log" || exit 2
specs --grep 'consumeLoop|consumeOnce' --invert > "$WORK/report.json" 2>> "$WORK/mocha.log"
exec node "$here/verdicts.js" "$WORK/report.json"
