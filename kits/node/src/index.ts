/** A real Kafka broker for tests. It is compiled to CommonJS, which `import` loads too. */

export { start } from "./broker.js";
export type { Broker } from "./broker.js";
export { KafkaContainer, StartedKafkaContainer } from "./container.js";
export { binary, OttlaError } from "./process.js";
export type { Fault, Int64, Item, Match, Options, Query, Ready, Request, SeedRecord, Sweep } from "./types.js";
export type { ReadQuery, SeedOptions, StoredRecord, Wait } from "./types.js";
