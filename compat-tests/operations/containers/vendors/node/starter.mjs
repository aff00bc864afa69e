// starter.mjs IMAGE default|kraft|sasl [SECRETS]: a starter (see ../../modules.py) for Testcontainers for Node.
import { readFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { KafkaContainer } from "@testcontainers/kafka";
import { Network } from "testcontainers";

const [image, mode, secrets] = process.argv.slice(2);
const network = await new Network().start();
const container = new KafkaContainer(image);
const port = mode === "sasl" ? 9096 : 9093;
if (mode === "sasl") {
  // On a network, the module would advertise this listener under a name that the host cannot resolve.
  const store = (name) => ({ content: readFileSync(`${secrets}/${name}`), passphrase: "hush-store" });
  const sasl = { mechanism: "SCRAM-SHA-512", user: { name: "shop", password: "hush-shop" } };
  container.withSaslSslListener({ port, sasl, keystore: store("node.p12"), truststore: store("trust.p12") });
} else {
  container.withNetwork(network).withNetworkAliases("kafka");
}
const kafka = await (mode === "kraft" ? container.withKraft() : container).start();
console.log(`STARTED ${kafka.getHost()}:${kafka.getMappedPort(port)}`);
await text(process.stdin);
await kafka.stop();
await network.stop();
