// Code that was written for @testcontainers/kafka, with another import. Of Testcontainers, only a type is used.
import assert from "node:assert/strict";
import { createReadStream, readdirSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { KafkaContainer } from "ottla";
import type { StartedTestContainer } from "testcontainers";

async function setting(container: StartedTestContainer, key: string) {
  const admin = new kafkajs.Kafka({ brokers: [`${container.getHost()}:${container.getMappedPort(9093)}`] }).admin();
  await admin.connect();
  const resource = { type: kafkajs.ConfigResourceTypes.BROKER, name: "1", configNames: [key] };
  const { resources } = await admin.describeConfigs({ resources: [resource], includeSynonyms: false }).finally(() => admin.disconnect());
  return resources[0].configEntries[0]?.configValue ?? "";
}

test("the release comes from the tag", async () => {
  for (const { image, variables, release } of JSON.parse(readFileSync("releases.json", "utf8"))) {
    await using container = await new KafkaContainer(image).withEnvironment(variables).start();
    assert.equal(await setting(container, "ottla.test.as.kafka"), release, image);
  }
  await using container = await new KafkaContainer().withOttla({ asKafka: "4.2" }).start();
  assert.equal(await setting(container, "ottla.test.as.kafka"), "4.2");
});

test("variables, scripts and log consumers take effect", async () => {
  let log = Promise.resolve("");
  const container = await new KafkaContainer()
    .withKraft()
    .withStartupTimeout(120_000)
    .withEnvironment({ KAFKA_NUM_PARTITIONS: "3", KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka.invalid:1" })
    .withLogConsumer((stream) => (log = text(stream)))
    .start();
  assert.equal(await setting(container, "num.partitions"), "3");
  const create = "kafka-topics --create --topic orders --bootstrap-server kafka.invalid:9092";
  assert.equal((await container.exec(create)).output, "Created topic orders.\n");
  assert.equal((await container.exec(["/bin/sh", "-c", create])).exitCode, 1);
  await container.stop({ timeout: 1000 });
  assert.match(await log, /is starting.*stopping/s);
});

test("a shell line may have quotes", async () => {
  await using container = await new KafkaContainer().start();
  for (const [line, expected] of Object.entries<string>(JSON.parse(readFileSync("shell_lines.json", "utf8")))) {
    const output = await container.exec(["sh", "-c", line]).then((result) => result.output, (error) => error.message.split("scripts,")[1]);
    assert.ok(output.includes(expected), `${line}: ${output}`);
  }
});

test("a script reaches the listener that it names", async () => {
  await using container = await new KafkaContainer().start();
  const { bootstrap, interBroker } = container.ottla.ready;
  for (const [option, field] of Object.entries(JSON.parse(readFileSync("addresses.json", "utf8")))) {
    const { output } = await container.exec(`kafka-broker-api-versions ${option}`);
    assert.equal(output.split(" ")[0], field === "bootstrap" ? bootstrap : interBroker, option);
  }
});

test("a file that a variable names is there until the stop", async () => {
  const [source, target] = ["jaas.conf", "/../jaas.conf"];
  const before = readdirSync(tmpdir());
  const secured = () =>
    new KafkaContainer().withOttla({ login: "shop:secret" }).withEnvironment({
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "PLAINTEXT:SASL_PLAINTEXT,BROKER:PLAINTEXT",
      KAFKA_SASL_ENABLED_MECHANISMS: "PLAIN",
      KAFKA_OPTS: `-Djava.security.auth.login.config=${target} -Xmx1g`,
    });
  for (const given of [
    secured().withCopyContentToContainer([{ content: createReadStream(source), target, mode: 0o644 }]),
    secured().withBindMounts([{ source, target, mode: "ro" }]),
  ]) {
    await using container = await given.start();
    await container.ottla.reset();
  }
  await assert.rejects(secured().withCopyFilesToContainer([{ source, target: "/jaas.conf" }]).start(), /needs a real container/);
  await assert.rejects(secured().withBindMounts([{ source: ".", target }]).start(), /needs a real container/);
  await assert.rejects(secured().withCopyContentToContainer([{ content: "{", target }]).start(), /before it was ready/);
  assert.deepEqual(readdirSync(tmpdir()), before);
});

test("a fixed port is asked for", async () => {
  await using holder = await new KafkaContainer().start();
  const host = holder.getFirstMappedPort();
  await assert.rejects(new KafkaContainer().withExposedPorts({ container: 9093, host }).start(), new RegExp(`:${host}`));
});

test("what needs Docker is refused", async () => {
  const refusal = /needs a real container/;
  assert.throws(() => new KafkaContainer().withNetwork({}), refusal);
  assert.throws(() => new KafkaContainer().withCopyDirectoriesToContainer([]), refusal);
  await using container = await new KafkaContainer().start();
  assert.throws(() => container.getMappedPort(2181), refusal);
  await assert.rejects(container.exec("true"), refusal);
  await assert.rejects(container.restart(), refusal);
});
