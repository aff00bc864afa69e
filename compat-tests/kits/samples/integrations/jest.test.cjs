// The Node kit in Jest's sandbox, whose globals are not those of Node's own modules.
const { Kafka } = require("kafkajs");
const { start } = require("ottla");

let broker;
beforeAll(async () => (broker = await start({ topics: ["orders"] })));
afterAll(() => broker.stop());

test("the journal has what kafkajs sent", async () => {
  const producer = new Kafka({ brokers: [broker.bootstrapServers] }).producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "one" }] });
  await producer.disconnect();
  expect(await broker.requests({ api: "Produce" })).toMatchObject([{ clientId: "kafkajs", items: [{ topic: "orders", records: 1 }] }]);
});

test("fake timers do not reach the kit", async () => {
  jest.useFakeTimers();
  const starting = start();
  jest.advanceTimersByTime(3_600_000);
  const other = await starting;
  expect(await other.seed([{ topic: "orders", key: Buffer.from([255]), value: 1n }])).toBe(1);
  await other.stop();
  jest.useRealTimers();
});
