/** The options of a broker, and the JSON objects of its routes under /test/ in camel case. */

/** A 64-bit integer. It is a bigint only where a number would lose digits. */
export type Int64 = number | bigint;

export interface Options {
  /** The size of a local cluster, whose nodes can be stopped and killed. */
  brokers?: number;
  /** Topics to create, each as `name[:partitions[:replicas]][:key=value]...`. */
  topics?: readonly string[];
  /** The broker's settings, under Kafka's names. A list is joined by commas, and null or undefined leaves the default. */
  settings?: Readonly<Record<string, string | number | bigint | boolean | readonly string[] | null | undefined>>;
  /** The path of a JSON Lines file of records. */
  seed?: string;
  /** The path of a snapshot to begin with. */
  from?: string;
  /** An older Kafka whose APIs the broker offers, such as "3.9". */
  asKafka?: string;
  /** `user:password`, which the calls need once SASL is on. */
  login?: string;
  /** Variables as for Kafka's image, such as KAFKA_NUM_PARTITIONS. They override `settings`. */
  variables?: Readonly<Record<string, string>>;
}

/** The fields of the ready line. With SASL or TLS there are more, such as `caCertificate`. */
export interface Ready {
  bootstrap: string;
  /** The inter-broker listener of a single node, unless that is the one of `bootstrap`. */
  interBroker?: string;
  http: string;
  registry?: string;
  dataDir: string;
  [field: string]: unknown;
}

/** A key or value that is text or bytes is stored as it is, null as null, and anything else as JSON. */
export interface SeedRecord {
  topic: string;
  key?: unknown;
  value?: unknown;
  headers?: Readonly<Record<string, string | Uint8Array | null>> | readonly (readonly [string, string | Uint8Array | null])[];
  partition?: number;
  timestamp?: Int64;
}

export interface SeedOptions {
  /** Encodes keys and values by the latest schemas of their topics. */
  encode?: boolean;
  /** Leaves an offset without a record after each one. */
  gaps?: boolean;
}

export interface Wait {
  /** How long to wait; by default 30 s. */
  waitMs?: number;
}

export interface ReadQuery extends Wait {
  /** How many records to wait for; by default 0. */
  min?: number;
  partition?: number;
  /** Leaves out the records below this offset. */
  offset?: Int64;
  /** Gives each key and value that names a schema as the JSON value that it makes of them. */
  decode?: boolean;
}

/** A record that `read` gives. Its key and its value are text or null, unless they are decoded. */
export interface StoredRecord<Value = string | null, Key = string | null> {
  partition: number;
  offset: Int64;
  timestamp: Int64;
  key: Key;
  value: Value;
  keyBytes: Uint8Array | null;
  valueBytes: Uint8Array | null;
  headers: [string, Uint8Array | null][];
}

/** Chooses requests. All given fields must hold. */
export interface Match {
  api?: string;
  node?: number;
  clientId?: string;
  topic?: string;
  partition?: number;
  group?: string;
  transactionalId?: string;
}

/** A rule with one effect: `error`, `delayMs` or `disconnect`. */
export interface Fault {
  match?: Match;
  /** Kafka's name of an error, such as "NOT_LEADER_OR_FOLLOWER". */
  error?: string;
  delayMs?: number;
  disconnect?: boolean;
  /** How many requests it meets; by default 1. */
  count?: number | "forever";
  /** Whether the request's work is done first. */
  after?: boolean;
}

export interface Query {
  /** Only requests that met the fault with this id. */
  fault?: number;
  /** Only entries whose `seq` is above this. */
  after?: number;
  /** How many entries to wait for; by default 0. */
  min?: number;
  /** How long to wait for them; by default 10 s. */
  waitMs?: number;
}

/** An entry of the journal. */
export interface Request {
  seq: number;
  timeMs: number;
  node: number;
  clientId: string;
  api: string;
  version: number;
  fault?: number;
  items: Item[];
  /** How many items of a huge request are left out. */
  omittedItems?: number;
}

/** A part of a request, such as one partition of a Produce. It has only the fields that apply, and no `error` if it succeeded. */
export interface Item {
  topic?: string;
  partition?: number;
  group?: string;
  transactionalId?: string;
  records?: number;
  bytes?: number;
  offset?: Int64;
  error?: string;
}

/** What `advance` has removed. */
export interface Sweep {
  deletedSegments: number;
  abortedTransactions: number;
  expiredOffsets: number;
}
