// starter.mjs IMAGE default|kraft: a starter (see ../../containers/modules.py) for Testcontainers for Node.
import { text } from "node:stream/consumers";
import { KafkaContainer } from "@testcontainers/kafka";
import { Network } from "testcontainers";

const [image, mode] = process.argv.slice(2);
const network = await new Network().start();
const container = new KafkaContainer(image).withNetwork(network).withNetworkAliases("kafka");
const kafka = await (mode === "kraft" ? container.withKraft() : container).start();
console.log(`STARTED ${kafka.getHost()}:${kafka.getMappedPort(9093)}`);
await text(process.stdin);
await kafka.stop();
await network.stop();
