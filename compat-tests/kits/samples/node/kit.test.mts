// The Node kit as a TypeScript project uses it, with kafkajs.
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import kafkajs, { type KafkaMessage } from "kafkajs";
import { binary, type Broker, KafkaContainer, OttlaError, start } from "ottla";

const ODD_TEXT = "a\\b\\u0041 = ü😀 #!:\nnum.partitions=x\\";

/** `fetch` would go through the dead proxy that the suite sets for the kit. */
async function askRegistry(broker: Broker, path: string, body?: object) {
  const options = { method: body ? "POST" : "GET", headers: { "Content-Type": "application/json" }, agent: false };
  const [response] = await once(request(broker.registryUrl + path, options).end(JSON.stringify(body)), "response");
  return json(response);
}

function kafka(broker: Broker) {
  return new kafkajs.Kafka({ brokers: broker.bootstrapServers.split(","), clientId: "shop", logLevel: kafkajs.logLevel.NOTHING });
}

async function connected<T extends { connect(): Promise<void>; disconnect(): Promise<void> }>(client: T) {
  await client.connect();
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.disconnect() });
}

async function produce(broker: Broker) {
  await using producer = await connected(kafka(broker).producer());
  await producer.send({ topic: "orders", messages: [{ value: "sent" }] });
}

async function recordCount(broker: Broker, topic = "orders") {
  await using admin = await connected(kafka(broker).admin());
  const [{ high, low }] = await admin.fetchTopicOffsets(topic);
  return Number(high) - Number(low);
}

test("options arrive intact", async () => {
  await using broker = await start({ topics: ["orders:3"], settings: { "broker.rack": ODD_TEXT, "num.partitions": null } });
  await using admin = await connected(kafka(broker).admin());
  const resource = { type: kafkajs.ConfigResourceTypes.BROKER, name: "1", configNames: ["broker.rack"] };
  const { resources } = await admin.describeConfigs({ resources: [resource], includeSynonyms: false });
  assert.equal(resources[0].configEntries[0].configValue, ODD_TEXT);
  assert.equal((await admin.fetchTopicOffsets("orders")).length, 3);
});

test("a container has its variables and the kit's calls", async () => {
  await using container = await new KafkaContainer().withEnvironment({ KAFKA_NUM_PARTITIONS: "3" }).start();
  await container.ottla.seed([{ topic: "orders" }]);
  await using fork = await container.ottla.fork();
  await fork.seed([{ topic: "others" }]);
  await using admin = await connected(kafka(fork).admin());
  for (const topic of ["orders", "others"]) assert.equal((await admin.fetchTopicOffsets(topic)).length, 3);
});

test("a paused broker answers once it is resumed", async () => {
  await using broker = await start({ topics: ["orders"] });
  for (const [pause, resume] of [[() => broker.pause(), () => broker.resumeNode(1)], [() => broker.pauseNode(1), () => broker.resume()]]) {
    await pause();
    const sending = produce(broker);
    assert.equal(await Promise.race([sending, setTimeout(100, "waiting")]), "waiting");
    await resume();
    await sending;
  }
});

test("a misspelt setting is a warning", async () => {
  const [[warning], broker] = await Promise.all([once(process, "warning"), start({ settings: { "num.partitons": 3 } })]);
  await broker.stop();
  assert.match(warning.message, /did you mean num.partitions/);
});

test("a broker that died is reported and leaves no data", async () => {
  writeFileSync("with-pid", `#!/bin/sh\necho $$ >&2; exec "${binary()}" "$@"`, { mode: 0o755 });
  process.env.OTTLA_BIN = "./with-pid";
  const broker = await start().finally(() => delete process.env.OTTLA_BIN);
  process.kill(parseInt(broker.log()), "SIGKILL");
  await assert.rejects(broker.stop(), /ended with SIGKILL/);
  assert.ok(!existsSync(broker.ready.dataDir));
});

test("forks share no port or id, and leave one snapshot", async () => {
  const settings = {
    listeners: ["PLAINTEXT://localhost:0", "OTHER://localhost:0"],
    "advertised.listeners": "PLAINTEXT://127.0.0.1:1,OTHER://localhost:2",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "ottla.cluster.id": "MkU3OEVBNTcwNTJENDM2Qg",
  };
  await using broker = await start({ settings });
  for (const fork of await Promise.all([broker.fork(), broker.fork()])) {
    for (const field of ["bootstrap", "registry", "clusterId"]) assert.notEqual(fork.ready[field], broker.ready[field]);
    await fork.stop();
  }
  assert.deepEqual(readdirSync(`${broker.ready.dataDir}/.ottla-test`), ["ottla-fork", "start"]);
});

test("a fork has a registry of its own, with its parent's schemas", async () => {
  await using broker = await start();
  await askRegistry(broker, "/subjects/orders-value/versions", { schema: '"int"' });
  await using fork = await broker.fork();
  await broker.stop();
  assert.deepEqual(await askRegistry(fork, "/subjects"), ["orders-value"]);
  await using without = await start({ settings: { "ottla.registry": false } });
  assert.throws(() => without.registryUrl, /`ottla.registry` is false/);
});

test("stop removes the data, and later calls fail", async () => {
  const broker = await start();
  assert.ok(existsSync(broker.ready.dataDir));
  await broker.stop();
  assert.ok(!existsSync(broker.ready.dataDir));
  await broker.stop();
  await assert.rejects(broker.reset(), /has been stopped/);
});

test("seeded records keep their bytes and digits", async () => {
  await using broker = await start({ topics: ["orders:2"] });
  const first = { key: Uint8Array.of(1, 255, 0).subarray(1), value: { orderId: 2n ** 63n - 1n }, headers: { traceId: "v" }, timestamp: 1234 };
  const second = { key: Uint8Array.of(0x6b).buffer, value: null, headers: { traceId: Buffer.from("ü") } };
  const records = [first, second, { value: ODD_TEXT }].map((record) => ({ topic: "orders", partition: 1, ...record }));
  assert.equal(await broker.seed(records), 3);
  await using consumer = await connected(kafka(broker).consumer({ groupId: "reader", maxWaitTimeInMs: 10 }));
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const found: KafkaMessage[] = [];
  await new Promise<void>((resolve) => consumer.run({ eachMessage: async ({ message }) => void (found.push(message) === 3 && resolve()) }));
  assert.deepEqual(found.map(({ key, value }) => [key?.toString("hex"), value?.toString()]), [
    ["ff00", '{"orderId":9223372036854775807}'],
    ["6b", undefined],
    [undefined, ODD_TEXT],
  ]);
  assert.deepEqual([found[0].headers, found[0].timestamp], [{ traceId: Buffer.from("v") }, "1234"]);
  assert.deepEqual(found[1].headers, second.headers);
});

test("an offset of 64 bits comes back from the journal with its digits", async () => {
  await using broker = await start({ topics: ["orders"] });
  await using consumer = await connected(kafka(broker).consumer({ groupId: "reader", maxWaitTimeInMs: 10 }));
  await consumer.subscribe({ topic: "orders" });
  await consumer.run({ autoCommit: false, eachMessage: async () => {} });
  await consumer.commitOffsets([{ topic: "orders", partition: 0, offset: "9007199254740993" }]);
  const [commit] = await broker.requests({ api: "OffsetCommit", group: "reader" });
  assert.equal(commit.items[0].offset, 9007199254740993n);
});

test("reset spares what is kept, and advance expires the rest", async () => {
  await using broker = await start();
  await broker.seed([{ topic: "orders", value: "a" }, { topic: "schemas", value: "b" }]);
  await broker.reset(["schemas"]);
  assert.deepEqual([await recordCount(broker), await recordCount(broker, "schemas")], [0, 1]);
  assert.ok((await broker.advance(8 * 86_400_000, { sessions: true })).deletedSegments > 0);
  assert.equal(await recordCount(broker, "schemas"), 0);
});

test("snapshots are restored and forked", async () => {
  writeFileSync("seed.jsonl", '{"topic":"orders","value":"a"}\n');
  await using broker = await start({ seed: "seed.jsonl" });
  await produce(broker);
  await using first = await broker.fork("start");
  await using present = await broker.fork();
  const from = await broker.snapshot("two");
  await broker.restore("start");
  await using other = await start({ from });
  assert.deepEqual(await Promise.all([first, present, broker, other].map((each) => recordCount(each))), [1, 2, 1, 2]);
});

test("a fault lasts until it is cleared, and is in the journal", async () => {
  await using broker = await start({ topics: ["orders"] });
  const fault = await broker.inject({ match: { api: "Produce", clientId: "shop", partition: 0 }, error: "MESSAGE_TOO_LARGE", count: "forever" });
  await assert.rejects(produce(broker), { type: "MESSAGE_TOO_LARGE" });
  await assert.rejects(produce(broker), { type: "MESSAGE_TOO_LARGE" });
  await broker.clearFaults(fault);
  const delay = await broker.inject({ match: { api: "Produce" }, delayMs: 1 });
  await produce(broker);
  const [, last] = await broker.requests({}, { fault, min: 2 });
  const [success] = await broker.requests({ api: "Produce" }, { after: last.seq });
  assert.deepEqual([last.items[0].error, success.fault, success.clientId, success.items[0].offset], ["MESSAGE_TOO_LARGE", delay, "shop", 0]);
});

test("mistakes are named", async () => {
  await using broker = await start({ settings: { "ottla.sasl": "admin:sécret" }, login: "admin:sécret" });
  // @ts-expect-error: the types know the options too
  await assert.rejects(start({ topic: "orders" }), /no option `topic`/);
  // @ts-expect-error: and the fields of a match
  await assert.rejects(broker.inject({ match: { topik: "orders" }, delayMs: 1 }), /400.*topik/);
  await assert.rejects(start({ asKafka: "0.1" }), (error) => error instanceof OttlaError && /before it was ready.*0\.1/s.test(error.message));
  await assert.rejects(broker.seed([{ topic: "orders", value: NaN }]), /`value` is NaN/);
  await assert.rejects(broker.requests({ api: "Produce" }, { min: 1, waitMs: 10 }), /only 0 of 1 requests/);
  await assert.rejects(broker.killNode(1), /option `brokers`/);
  await assert.rejects(broker.fork("nope"), /no snapshot named `nope`/);
  await assert.rejects(broker.seed([{ topic: "orders", value: Promise.resolve(1) }]), /`value` is .object Promise/);
  await assert.rejects(broker.seed([{ topic: "orders", headers: [["h", Uint8Array.of(255)]] }]), /header must be UTF-8/);
  // What only JavaScript allows.
  await assert.rejects(broker.seed({ topic: "orders" } as never), /list of records/);
  await assert.rejects(broker.requests({ api: "Produce" }, 1 as never), /`query` must be a plain object/);
  await assert.rejects(broker.advance(1, true as never), /`options` must be a plain object/);
  await assert.rejects(start({ settings: new Map() as never }), /`settings` must be a plain object/);
});

test("a node returns with its records after a stop and a kill", async () => {
  await using broker = await start({ brokers: 1, topics: ["orders"] });
  await produce(broker);
  await broker.stopNode(1);
  await broker.startNode(1);
  await broker.killNode(1);
  await broker.startNode(1);
  assert.match(broker.log(), /action=Kill/);
  assert.equal(await recordCount(broker), 1);
});

test("records are read as they were seeded, and decoded by their schemas", async () => {
  await using broker = await start();
  const schema = JSON.stringify({ type: "record", name: "Order", fields: [{ name: "order_id", type: "long" }] });
  await askRegistry(broker, "/subjects/orders-value/versions", { schema });
  await broker.seed([{ topic: "orders", key: Buffer.of(255), value: { order_id: 2n ** 60n }, headers: { a: "ü" } }], { encode: true, gaps: true });
  await produce(broker);
  const [first, second] = await broker.read<unknown>("orders", { min: 2, decode: true });
  assert.deepEqual([first.keyBytes, first.value, first.headers], [Buffer.of(255), { order_id: 2n ** 60n }, [["a", Buffer.from("ü")]]]);
  assert.deepEqual([second.offset, second.key, second.value], [2, null, "sent"]);
  await assert.rejects(broker.read("orders", { min: 3, waitMs: 10 }), /only 2 of 3 records/);
});

test("a group is waited for, loses a commit, and gets its records again", async () => {
  await using broker = await start({ topics: ["orders"] });
  await using consumer = await connected(kafka(broker).consumer({ groupId: "g", heartbeatInterval: 100, maxWaitTimeInMs: 50 }));
  let count = 0;
  await consumer.subscribe({ topic: "orders" });
  await consumer.run({ eachMessage: async () => void count++ });
  await broker.waitForAssignment("g", { members: 1 });
  await produce(broker);
  await broker.redeliver("g");
  assert.equal(count, 2);
  const fault = await broker.evict("g");
  await produce(broker);
  await broker.waitUntilCaughtUp("g");
  assert.equal((await broker.requests({}, { fault }))[0].items[0].error, "UNKNOWN_MEMBER_ID");
});
