/** The broker's process. It stops when its stdin ends, so it cannot outlive the process that started it. */

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, fstatSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as timers from "node:timers";

import { parse } from "./json.js";
import type { Options, Ready } from "./types.js";

export const PATIENCE_MS = 60_000;
const LOG_TAIL_BYTES = 8192;
// Taken now, before a test replaces them with fake timers.
const { setTimeout, clearTimeout } = timers;

/** The broker did not start, has failed, or has refused a call. */
export class OttlaError extends Error {
  override name = "OttlaError";
}

/** The path of the broker: $OTTLA_BIN, or else the one that was installed with this package. */
export function binary(): string {
  if (process.env.OTTLA_BIN) return process.env.OTTLA_BIN;
  const name = `ottla-${process.platform}-${process.arch}`;
  try {
    return join(require.resolve(`${name}/package.json`), "../ottla");
  } catch {
    throw new OttlaError(`the package ${name} is not installed: install it without --omit=optional, or set OTTLA_BIN`);
  }
}

/** Java's properties syntax, with an escape for every character that could have a meaning in it. */
function escape(value: unknown): string {
  return String(value).replace(/[^\w.-]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** @internal */
export class Process {
  private readonly child: ChildProcess;
  /** Tells what went wrong, or nothing after a clean stop. */
  private readonly exit: Promise<string | undefined>;
  private stopping?: Promise<string | undefined>;
  private lastLog?: string;

  static async start(args: string[], settings: Options["settings"] = {}): Promise<[Process, Ready]> {
    const program = binary();
    const folder = mkdtempSync(join(tmpdir(), "ottla-"));
    try {
      const file = join(folder, "server.properties");
      const given = Object.entries(settings).filter(([, value]) => value !== undefined);
      writeFileSync(file, given.map(([key, value]) => `${escape(key)}=${escape(value)}\n`).join(""));
      // A file never blocks the broker, even while the event loop is busy. Its name goes with the folder.
      const running = new Process(program, ["--stop-with-stdin", `--config=${file}`, ...args], openSync(join(folder, "log"), "a+"));
      return [running, await running.readReadyLine()];
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
  }

  private constructor(program: string, args: string[], private readonly logFile: number) {
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(KAFKA_|OTTLA_|CLUSTER_ID$)/.test(name)));
    // In a session of its own it cleans up after its parent's group is killed.
    this.child = spawn(program, args, { env, detached: true, stdio: ["pipe", "pipe", logFile] });
    this.exit = new Promise((resolve) => {
      this.child.on("error", (error) => resolve(`cannot run ${program}: ${error.message}`));
      this.child.on("exit", (code, signal) => resolve(code === 0 ? undefined : `ottla ended with ${code ?? signal}`));
    });
  }

  private async readReadyLine(): Promise<Ready> {
    let timer: NodeJS.Timeout | undefined;
    const outcome = await new Promise<Ready | string>((resolve) => {
      let output = "";
      this.child.stdout?.setEncoding("utf8").on("data", (more: string) => {
        const line = /^ottla ready (.*)\n/m.exec((output += more));
        if (line) resolve(parse<Ready>(line[1]));
      });
      void this.exit.then((problem) => resolve(`${problem ?? "ottla ended"} before it was ready`));
      timer = setTimeout(() => resolve(`ottla was not ready within ${PATIENCE_MS / 1000} s`), PATIENCE_MS);
    });
    clearTimeout(timer);
    this.child.stdout?.destroy();
    if (typeof outcome === "string") {
      await this.end(1000);
      throw this.failure(outcome);
    }
    // A broker that nobody stops must not keep the tests from ending.
    this.child.unref();
    (this.child.stdin as Socket).unref();
    return outcome;
  }

  get isStopped(): boolean {
    return this.stopping !== undefined;
  }

  log(): string {
    if (this.lastLog !== undefined) return this.lastLog;
    const tail = Buffer.alloc(LOG_TAIL_BYTES);
    const start = Math.max(0, fstatSync(this.logFile).size - tail.length);
    return tail.toString("utf8", 0, readSync(this.logFile, tail, 0, tail.length, start));
  }

  failure(what: string): OttlaError {
    return new OttlaError(`${what}; the end of its log:\n${this.log()}`);
  }

  async stop(): Promise<void> {
    const isFirst = !this.isStopped;
    const problem = await (this.stopping ??= this.end(PATIENCE_MS));
    if (problem && isFirst) throw this.failure(problem);
  }

  private async end(patienceMs: number): Promise<string | undefined> {
    this.child.ref();
    this.child.stdin?.destroy();
    const timer = setTimeout(() => this.child.kill("SIGKILL"), patienceMs);
    const problem = await this.exit;
    clearTimeout(timer);
    this.lastLog = this.log();
    closeSync(this.logFile);
    return problem;
  }
}
