// The Node kit as a fixture of Vitest, with a fork for each test.
import { Kafka } from "kafkajs";
import { start } from "ottla";
import { afterAll, test as base } from "vitest";

const origin = await start({ topics: ["orders"] });
await origin.seed([{ topic: "orders", value: "seeded" }]);
afterAll(() => origin.stop());

const test = base.extend({
  broker: async ({}, use) => {
    const fork = await origin.fork();
    await use(fork);
    await fork.stop();
  },
});

test.concurrent.for([1, 2, 3])("fork %i sees only its own records", { timeout: 60_000 }, async (_, { broker, expect }) => {
  const producer = new Kafka({ brokers: [broker.bootstrapServers] }).producer();
  await producer.connect();
  const [{ baseOffset }] = await producer.send({ topic: "orders", messages: [{ value: "one" }] });
  await producer.disconnect();
  expect(baseOffset).toBe("1");
});
