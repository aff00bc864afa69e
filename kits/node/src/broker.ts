/** A broker under test, and the calls that control it over HTTP. */

/// <reference lib="esnext.disposable" preserve="true" />

import { isUtf8 } from "node:buffer";
import { readdirSync } from "node:fs";
import { Agent, type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { inspect, types } from "node:util";

import { fieldsOf, parse, parseExactly, snakeCased, stringify } from "./json.js";
import { OttlaError, PATIENCE_MS, Process } from "./process.js";
import type { Fault, Match, Options, Query, Ready, Request, SeedRecord, Sweep } from "./types.js";
import type { ReadQuery, SeedOptions, StoredRecord, Wait } from "./types.js";

const WAIT_MS = 30_000;

/** Starts a broker, and resolves when it serves clients. It ends with `stop()`, its `await using` block, or this process. */
export function start(options: Options = {}): Promise<Broker> {
  return launch(options);
}

async function launch(options: Options, fork?: string): Promise<Broker> {
  const fields = withoutNulls(fieldsOf("options", options));
  const { brokers, topics = [], settings: given = {}, variables = {}, seed, from, asKafka, login, ...others } = fields;
  const [unknown] = Object.keys(others);
  if (unknown) throw new OttlaError(`there is no option \`${unknown}\``);
  const settings = withoutNulls(fieldsOf("settings", given));
  const hasListeners = "listeners" in settings || "KAFKA_LISTENERS" in fieldsOf("variables", variables);
  const values = Object.entries(withoutNulls({ brokers, seed, from, fork, "as-kafka": asKafka, port: hasListeners ? null : 0 }));
  const args = [...values.map(([name, value]) => `--${name}=${value}`), ...[topics].flat().map((topic) => `--topic=${topic}`)];
  const ports = { "ottla.http.port": 0, "ottla.registry.port": 0 };
  const [running, ready] = await Process.start(["--test", "--ephemeral", ...args], { ...ports, ...settings }, variables);
  return new Broker(running, ready, { brokers, settings, variables: { ...variables }, asKafka, login });
}

function withoutNulls<T extends object>(fields: T): T {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined && value !== null)) as T;
}

/** One node or a local cluster. A call resolves when clients can see its effect, or rejects with an `OttlaError`. */
export class Broker {
  /** The value for a client's `bootstrap.servers`: addresses separated by commas. */
  readonly bootstrapServers: string;
  /** The fields of the ready line. */
  readonly ready: Ready;
  readonly #process: Process;
  /** What a fork has in common with its parent. */
  readonly #profile: Options;

  /** @internal */
  constructor(running: Process, ready: Ready, profile: Options) {
    this.bootstrapServers = ready.bootstrap;
    this.ready = ready;
    this.#process = running;
    this.#profile = profile;
  }

  /** The value for a serializer's `schema.registry.url`. */
  get registryUrl(): string {
    if (!this.ready.registry) throw new OttlaError("the broker has no schema registry: the setting `ottla.registry` is false");
    return this.ready.registry;
  }

  /** The end of the broker's log. */
  log(): string {
    return this.#process.log();
  }

  /** @internal */
  followLog(): Readable {
    return this.#process.followLog();
  }

  /** @internal */
  checkRunning(action: string): void {
    this.#process.checkRunning(action);
  }

  /** Empties all topics but those in `keep`, and clears faults and the journal. Schemas stay, and clients stay connected. */
  async reset(keep: readonly string[] = []): Promise<void> {
    await this.#post("/test/reset", stringify({ keep }));
  }

  /** Saves the records, topics, schemas and committed offsets, and gives the snapshot's path. */
  async snapshot(name: string): Promise<string> {
    return (await this.#post<{ path: string }>("/test/snapshot", stringify({ name }))).path;
  }

  /** Goes back to a snapshot. The one named "start" has the topics and the seed of `start()`. */
  async restore(name: string): Promise<void> {
    await this.#post("/test/restore", stringify({ name }));
  }

  /** Starts another broker with this one's settings, from the named snapshot or else from its present state. */
  async fork(name?: string): Promise<Broker> {
    this.#process.checkRunning("fork");
    const snapshots = join(this.ready.dataDir, ".ottla-test");
    // One name, so that the snapshots of many forks do not pile up. A fork that is starting survives its replacement.
    if (name === undefined) await this.snapshot((name = "ottla-fork"));
    else if (!readdirSync(snapshots).includes(name)) throw new OttlaError(`there is no snapshot named \`${name}\``);
    return launch(this.#profile, join(snapshots, name));
  }

  /** Writes the records, creating missing topics, and gives their number. */
  async seed(records: Iterable<SeedRecord>, options: SeedOptions = {}): Promise<number> {
    // `Array.from` would make an empty list of a lone record or a promise.
    if (typeof records !== "object" || !(Symbol.iterator in records)) {
      throw new TypeError(`\`seed\` takes a list of records, not ${inspect(records)}`);
    }
    const lines = Array.from(records, (record) => `${stringify(encodable(record))}\n`);
    const query = Object.entries(withoutNulls(fieldsOf("options", options))).map(([name, value]) => `${name}=${value}`).join("&");
    return (await this.#post<{ count: number }>(`/test/records${query && "?"}${query}`, lines.join(""))).count;
  }

  /** The topic's committed records, by partition and offset. Rejects if fewer than `min` come. */
  async read<Value = string | null, Key = string | null>(topic: string, query: ReadQuery = {}): Promise<StoredRecord<Value, Key>[]> {
    const { records } = await this.#wait<{ records: ReadFields[] }>("read", query, { topic });
    return records.map((fields) => storedRecord(fields) as StoredRecord<Value, Key>);
  }

  /** Waits until the group has at least so many `members`, by default one, and would get each new record. */
  async waitForAssignment(group: string, options: Wait & { members?: number } = {}): Promise<void> {
    await this.#wait("assigned", options, { group });
  }

  /** Waits until the group has committed all that its topics hold now. */
  async waitUntilCaughtUp(group: string, options: Wait = {}): Promise<void> {
    await this.#wait("caught_up", options, { group });
  }

  /** Lets a running group catch up, and then read and commit all its records once more. */
  async redeliver(group: string, options: Wait = {}): Promise<void> {
    await this.#wait("redeliver", options, { group });
  }

  /** Adds a fault that removes the next member that commits from the group, and gives its id. */
  async evict(group: string): Promise<number> {
    return (await this.#post<{ id: number }>("/test/evict", stringify({ group }))).id;
  }

  /** Adds a fault, and gives its id. */
  async inject(fault: Fault): Promise<number> {
    const rule = snakeCased({ ...fieldsOf("fault", fault), match: fault.match && snakeCased(fieldsOf("match", fault.match)) });
    return (await this.#post<{ id: number }>("/test/faults", stringify(rule))).id;
  }

  /** Removes one fault, or all. */
  async clearFaults(id?: number): Promise<void> {
    await this.#post("/test/faults/clear", stringify({ id }));
  }

  /** The journal's matching entries. Rejects if fewer than `min` come, or if the journal has lost entries that might match. */
  async requests(match: Match = {}, query: Query = {}): Promise<Request[]> {
    const { min = 0, waitMs = 10_000 } = fieldsOf("query", query);
    const body = stringify(snakeCased({ ...query, match: snakeCased(fieldsOf("match", match)), min, waitMs }));
    const { requests, last, dropped } = await this.#post<{ requests: Request[]; last: number; dropped: number }>("/test/requests", body, waitMs);
    if (dropped) throw new OttlaError(`the journal has dropped ${dropped} entries; ask with \`after\`, which is now ${last}`);
    if (requests.length < min) throw new OttlaError(`only ${requests.length} of ${min} requests came for ${body}`);
    return requests;
  }

  /** Runs retention, compaction and timeouts once, as if `ms` had passed. With `sessions`, group members expire too. */
  async advance(ms: number, options: { sessions?: boolean } = {}): Promise<Sweep> {
    return this.#post("/test/advance", stringify({ ...fieldsOf("options", options), ms }));
  }

  /** Makes all nodes keep their connections and answer nothing, as `docker pause` would. */
  async pause(): Promise<void> {
    await this.#post("/test/pause", "{}");
  }

  /** Ends the pause of all nodes. So does a reset. */
  async resume(): Promise<void> {
    await this.#post("/test/resume", "{}");
  }

  /** Pauses one node. */
  async pauseNode(id: number): Promise<void> {
    await this.#post("/test/pause", stringify({ node: Number(id) }));
  }

  /** Ends the pause of one node. */
  async resumeNode(id: number): Promise<void> {
    await this.#post("/test/resume", stringify({ node: Number(id) }));
  }

  /** Shuts a node down as SIGTERM would. */
  stopNode(id: number): Promise<void> {
    return this.#controlNode(id, "stop");
  }

  /** Ends a node as `kill -9` would. */
  killNode(id: number): Promise<void> {
    return this.#controlNode(id, "kill");
  }

  /** Starts a node again, on the same port. */
  startNode(id: number): Promise<void> {
    return this.#controlNode(id, "start");
  }

  /** Ends the broker and removes its data. Rejects if it had failed. A second call does nothing. */
  stop(): Promise<void> {
    return this.#process.stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #controlNode(id: number, action: string): Promise<void> {
    if (!this.ready.nodes) throw new OttlaError(`cannot ${action} a node: start the broker with the option \`brokers\``);
    await this.#post(`/nodes/${id}/${action}`, "");
  }

  async #wait<T>(route: string, options: Wait, subject: object): Promise<T> {
    // The broker's errors name the option `wait_ms`, so that must work too.
    const fields = { wait_ms: WAIT_MS, ...snakeCased({ ...fieldsOf("options", options), ...subject }) };
    return this.#post(`/test/${route}`, stringify(fields), fields.wait_ms ?? WAIT_MS);
  }

  async #post<T>(path: string, body: string, waitMs = 0): Promise<T> {
    this.#process.checkRunning(`call ${path}`);
    let status: number, answer: string;
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        // An agent of its own asks no proxy, and keeps no connection open.
        const options = { method: "POST", agent: new Agent(), auth: this.#profile.login, timeout: PATIENCE_MS + waitMs };
        const call = request(`http://${this.ready.http}${path}`, options, resolve).setHeader("Content-Type", "application/json");
        call.on("error", reject).on("timeout", () => call.destroy(new Error("timed out")));
        call.end(body);
      });
      [status, answer] = [response.statusCode ?? 0, await text(response)];
    } catch (error) {
      throw this.#process.failure(`ottla did not answer ${path}: ${(error as Error).message}`);
    }
    if (status < 300) return parse(answer);
    const reason = answer.startsWith("{") ? parse<{ error: string }>(answer).error : answer;
    throw new OttlaError(`ottla answered ${path} with ${status}: ${reason}`);
  }
}

type Side = "key" | "value";
type ReadFields = Pick<StoredRecord, "partition" | "offset" | "timestamp"> &
  Partial<Record<Side | `${Side}Base64`, string | null> & Record<`${Side}Decoded`, boolean>> &
  Partial<Record<"headers" | "headersBase64", [string, string | null][]>>;

function storedRecord(fields: ReadFields): StoredRecord<unknown, unknown> {
  const toBytes = (text: string | null | undefined, encoding: BufferEncoding) => (text == null ? null : Buffer.from(text, encoding));
  const stored = (side: Side) => toBytes(fields[`${side}Base64`], "base64") ?? toBytes(fields[side], "utf8");
  const shown = (side: Side): unknown => (fields[`${side}Decoded`] ? parseExactly(fields[side] ?? "") : (stored(side)?.toString() ?? null));
  const { partition, offset, timestamp, headersBase64, headers = headersBase64 ?? [] } = fields;
  return {
    ...{ partition, offset, timestamp, key: shown("key"), value: shown("value"), keyBytes: stored("key"), valueBytes: stored("value") },
    headers: headers.map(([name, text]) => [name, toBytes(text, headersBase64 ? "base64" : "utf8")]),
  };
}

function encodable(record: SeedRecord): object {
  const fields = snakeCased(fieldsOf("record", record));
  for (const name of ["key", "value"] as const) {
    const bytes = bytesOf(record[name]);
    if (!bytes) continue;
    fields[name] = undefined;
    fields[`${name}_base64`] = bytes.toString("base64");
  }
  const pairs = (headers: object) => Object.entries(fieldsOf("headers", headers)).filter(([, value]) => value !== undefined);
  if (record.headers) fields.headers = asText(Array.isArray(record.headers) ? record.headers : pairs(record.headers));
  return fields;
}

/** Clients give a header's value as bytes, but a seed has only text for it. */
function asText(headers: unknown): unknown {
  if (Array.isArray(headers)) return headers.map(asText);
  const bytes = bytesOf(headers);
  if (bytes && !isUtf8(bytes)) throw new TypeError(`a seeded header must be UTF-8, not ${inspect(bytes)}`);
  return bytes?.toString() ?? headers;
}

/** `instanceof` fails across the realms of Jest. */
function bytesOf(part: unknown): Buffer | undefined {
  if (ArrayBuffer.isView(part)) return Buffer.from(part.buffer, part.byteOffset, part.byteLength);
  return types.isAnyArrayBuffer(part) ? Buffer.from(part) : undefined;
}
