/** A broker under test, and the calls that control it over HTTP. */

/// <reference lib="esnext.disposable" preserve="true" />

import { randomUUID } from "node:crypto";
import { Agent, type IncomingMessage, request } from "node:http";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";

import { parse, snakeCased, stringify } from "./json.js";
import { OttlaError, PATIENCE_MS, Process } from "./process.js";
import type { Fault, Match, Options, Query, Ready, Request, SeedRecord, Sweep } from "./types.js";

/** Starts a broker, and resolves when it serves clients. It ends with `stop()`, its `await using` block, or this process. */
export function start(options: Options = {}): Promise<Broker> {
  const hasPorts = options.settings?.listeners !== undefined || options.settings?.["ottla.brokers.ports"] !== undefined;
  return launch(options, hasPorts ? [] : ["--port=0"]);
}

async function launch(options: Options, portArgs: string[]): Promise<Broker> {
  const { brokers, topics = [], settings, seed, from, asKafka, login, ...others } = options;
  const [unknown] = Object.keys(others);
  if (unknown) throw new OttlaError(`there is no option \`${unknown}\``);
  const values = Object.entries({ brokers, seed, from, "as-kafka": asKafka }).filter(([, value]) => value !== undefined);
  const args = [...values.map(([name, value]) => `--${name}=${value}`), ...[topics].flat().map((topic) => `--topic=${topic}`)];
  const [running, ready] = await Process.start(["--test", "--ephemeral", "--http-port=0", ...portArgs, ...args], settings);
  return new Broker(running, ready, { brokers, settings: { ...settings }, asKafka, login });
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
  #snapshotDir?: string;

  /** @internal */
  constructor(running: Process, ready: Ready, profile: Options) {
    this.bootstrapServers = ready.bootstrap;
    this.ready = ready;
    this.#process = running;
    this.#profile = profile;
  }

  /** The end of the broker's log. */
  log(): string {
    return this.#process.log();
  }

  /** Empties all topics but those in `keep`, and clears faults and the journal. Clients stay connected. */
  async reset(keep: readonly string[] = []): Promise<void> {
    await this.#post("/test/reset", stringify({ keep }));
  }

  /** Saves the records, topics and committed offsets, and gives the snapshot's path. */
  async snapshot(name: string): Promise<string> {
    const { path } = await this.#post<{ path: string }>("/test/snapshot", stringify({ name }));
    this.#snapshotDir = dirname(path);
    return path;
  }

  /** Goes back to a snapshot. The one named "start" has the topics and the seed of `start()`. */
  async restore(name: string): Promise<void> {
    await this.#post("/test/restore", stringify({ name }));
  }

  /** Starts another broker with this one's settings, from the named snapshot or else from its present state. */
  async fork(name?: string): Promise<Broker> {
    const present = () => this.snapshot(`fork-${randomUUID().replaceAll("-", "")}`);
    // Only a snapshot's answer tells where the others are.
    const from = name === undefined ? await present() : join(this.#snapshotDir ?? dirname(await present()), name);
    const settings = { ...this.#profile.settings };
    delete settings["ottla.brokers.ports"];
    return launch({ ...this.#profile, settings, from }, ["--port=0"]);
  }

  /** Writes the records, creating missing topics, and gives their number. */
  async seed(records: Iterable<SeedRecord>): Promise<number> {
    const lines = Array.from(records, (record) => `${stringify(encodable(record))}\n`);
    return (await this.#post<{ count: number }>("/test/records", lines.join(""))).count;
  }

  /** Adds a fault, and gives its id. */
  async inject(fault: Fault): Promise<number> {
    const rule = snakeCased({ ...fault, match: fault.match && snakeCased(fault.match) });
    return (await this.#post<{ id: number }>("/test/faults", stringify(rule))).id;
  }

  /** Removes one fault, or all. */
  async clearFaults(id?: number): Promise<void> {
    await this.#post("/test/faults/clear", stringify({ id }));
  }

  /** The journal's matching entries. Rejects if fewer than `min` come, or if the journal has lost entries that might match. */
  async requests(match: Match = {}, query: Query = {}): Promise<Request[]> {
    const { min = 0, waitMs = 10_000 } = query;
    const body = stringify(snakeCased({ ...query, match: snakeCased(match), min, waitMs }));
    const { requests, last, dropped } = await this.#post<{ requests: Request[]; last: number; dropped: number }>("/test/requests", body, waitMs);
    if (dropped) throw new OttlaError(`the journal has dropped ${dropped} entries; ask with \`after\`, which is now ${last}`);
    if (requests.length < min) throw new OttlaError(`only ${requests.length} of ${min} requests came for ${body}`);
    return requests;
  }

  /** Runs retention, compaction and timeouts once, as if `ms` had passed. With `sessions`, group members expire too. */
  async advance(ms: number, options: { sessions?: boolean } = {}): Promise<Sweep> {
    return this.#post("/test/advance", stringify({ ...options, ms }));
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

  async #post<T>(path: string, body: string, waitMs = 0): Promise<T> {
    // Its port may be another test's by now.
    if (this.#process.isStopped) throw new OttlaError(`cannot call ${path}: the broker has been stopped`);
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

function encodable(record: SeedRecord): object {
  const fields = snakeCased(record);
  for (const name of ["key", "value"] as const) {
    const part = record[name];
    // `instanceof` fails across the realms of Jest.
    if (!ArrayBuffer.isView(part)) continue;
    fields[name] = undefined;
    fields[`${name}_base64`] = Buffer.from(part.buffer, part.byteOffset, part.byteLength).toString("base64");
  }
  return fields;
}
