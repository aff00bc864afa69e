// A project's first test with the Node kit. It uses nothing that only one system has.
const assert = require("node:assert/strict");
const { existsSync } = require("node:fs");
const { test } = require("node:test");
const { start } = require("ottla");

test("a stop is orderly and leaves no data", async () => {
  const broker = await start({ topics: ["orders"] });
  assert.equal(await broker.seed([{ topic: "orders", value: "seeded" }]), 1);
  await broker.reset();
  await broker.stop();
  assert.match(broker.log(), /stopping/);
  assert.equal(existsSync(broker.ready.dataDir), false);
});
