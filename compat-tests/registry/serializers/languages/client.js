// Confluent's serializers for JavaScript over kafkajs. It answers each task of ../task.py with a line of JSON.
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { createFileRegistry, createMutableRegistry, fromBinary, fromJson, toJson } = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const confluent = require("@confluentinc/schemaregistry");
const { Kafka, logLevel } = require("kafkajs");

const SERIALIZERS = { AVRO: confluent.AvroSerializer, JSON: confluent.JsonSerializer, PROTOBUF: confluent.ProtobufSerializer };
const DESERIALIZERS = { AVRO: confluent.AvroDeserializer, JSON: confluent.JsonDeserializer, PROTOBUF: confluent.ProtobufDeserializer };
const Order = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(`${process.env.WORK}/descriptors`))).getMessage("shop.Order");
const kafka = new Kafka({ brokers: [process.env.BROKERS], logLevel: logLevel.NOTHING });
const producer = kafka.producer();

async function write(task, registry) {
  const serializer = new SERIALIZERS[task.format](registry, confluent.SerdeType.VALUE, {
    autoRegisterSchemas: task.register,
    normalizeSchemas: task.normalize,
    useLatestVersion: task.latest,
    useLatestWithMetadata: task.metadata,
    useSchemaId: task.id,
    schemaIdSerializer: task.header ? confluent.HeaderSchemaIdSerializer : undefined,
    registry: createMutableRegistry(Order),
    validate: true,
  });
  const headers = {};
  const value = await serializer.serialize(task.topic, task.format === "PROTOBUF" ? fromJson(Order, task.value) : task.value, headers);
  await producer.send({ topic: task.topic, messages: [{ value, headers }] });
}

async function read({ format, topic }, registry) {
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 10 });
  await consumer.subscribe({ topic, fromBeginning: true });
  const { message } = await new Promise((resolve, reject) => consumer.run({ eachMessage: resolve }).catch(reject));
  await consumer.disconnect();
  const deserializer = new DESERIALIZERS[format](registry, confluent.SerdeType.VALUE, { validate: true });
  const value = await deserializer.deserialize(topic, message.value, message.headers);
  return format === "PROTOBUF" ? toJson(Order, value) : value;
}

async function main() {
  await producer.connect();
  for await (const line of createInterface({ input: process.stdin })) {
    const task = JSON.parse(line);
    const registry = new confluent.SchemaRegistryClient({ baseURLs: [task.url] });
    const outcome = task.value ? write(task, registry) : read(task, registry);
    console.log(JSON.stringify(await outcome.then((value) => ({ value }), (error) => ({ error: String(error) }))));
  }
  process.exit();
}

main();
