// with_kafkajs.js LOGIN : writes a record, reads it in a group and prints it. ../../real_clients.py describes the login.
const { readFileSync } = require('fs')
const { Kafka, logLevel } = require('kafkajs')

async function main({ bootstrap, topic, mechanism, user, password, authority, certificate, key }) {
  const read = path => (path ? readFileSync(path) : undefined)
  const credentials = { username: user, password, oauthBearerProvider: async () => ({ value: password }) }
  const kafka = new Kafka({
    brokers: [bootstrap],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 60000,
    authenticationTimeout: 60000,
    retry: { retries: 10 },
    ssl: authority ? { ca: read(authority), cert: read(certificate), key: read(key) } : false,
    sasl: mechanism ? { mechanism, ...credentials } : undefined,
  })
  const producer = kafka.producer()
  await producer.connect()
  await producer.send({ topic, messages: [{ value: topic }] })
  const consumer = kafka.consumer({ groupId: topic })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async ({ message }) => process.stdout.write(message.value, () => process.exit(0)) })
}

main(JSON.parse(process.argv[2]))
