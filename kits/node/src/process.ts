/** The broker's process. It stops when its stdin ends, so it cannot outlive the process that started it. */

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, existsSync, fstatSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough, type Readable } from "node:stream";
import * as timers from "node:timers";

import { parse } from "./json.js";
import type { Ready } from "./types.js";

export const PATIENCE_MS = 60_000;
const LOG_PART_BYTES = 8192;
const MUSL_LOADER = "/lib/ld-musl-x86_64.so.1";
const LOG_POLL_MS = 100;
const PROGRAM = process.platform === "win32" ? "ottla.exe" : "ottla";
export const BROKER_VARIABLE = /^(KAFKA_|OTTLA_|CLUSTER_ID$)/;
const IGNORED_SETTINGS = /ignoring (unknown|lines that are no) settings.*/g;
// Taken now, before a test replaces them with fake timers.
const { setTimeout, clearTimeout, setInterval, clearInterval } = timers;

/** The broker did not start, has failed, or has refused a call. */
export class OttlaError extends Error {
  override name = "OttlaError";
}

/** The path of the broker: $OTTLA_BIN, or else the one that was installed with this package. */
export function binary(): string {
  if (process.env.OTTLA_BIN) return process.env.OTTLA_BIN;
  // An installation from a clone has it beside the code.
  if (existsSync(join(__dirname, PROGRAM))) return join(__dirname, PROGRAM);
  const name = `ottla-${process.platform}-${process.arch}`;
  // A system with glibc may have musl besides, and npm then leaves out the package for musl.
  const names = existsSync(MUSL_LOADER) ? [`${name}-musl`, name] : [name];
  const path = names.map(binaryOfPackage).find(Boolean);
  if (path) return path;
  const remedy = "install its file from Ottla's release (never from a registry) without --omit=optional, or set OTTLA_BIN";
  throw new OttlaError(`the package ${names.join(" or ")} is not installed: ${remedy}`);
}

function binaryOfPackage(name: string): string | undefined {
  try {
    return join(require.resolve(`${name}/package.json`), "..", PROGRAM);
  } catch {
    return undefined;
  }
}

/** The variables of the tests, without those that the binary would take for its settings. */
export function inheritedVariables(): Record<string, string | undefined> {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !BROKER_VARIABLE.test(name)));
}

/** Java's properties syntax, with an escape for every character that could have a meaning in it. */
function escape(value: unknown): string {
  return String(value).replace(/[^\w.-]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Windows may keep the folder for as long as the log in it is open, so the broker's end tries again. */
function removeFolder(folder: string): void {
  try {
    rmSync(folder, { recursive: true, force: true });
  } catch (error) {
    if (process.platform !== "win32") throw error;
  }
}

/** @internal */
export class Process {
  private readonly child: ChildProcess;
  /** Tells what went wrong, or nothing after a clean stop. */
  private readonly exit: Promise<string | undefined>;
  private stopping?: Promise<string | undefined>;
  private lastLog?: string;
  private dataDir = "";

  static async start(args: string[], settings: object, variables: object): Promise<[Process, Ready]> {
    const program = binary();
    const folder = mkdtempSync(join(tmpdir(), "ottla-"));
    try {
      const file = join(folder, "server.properties");
      writeFileSync(file, Object.entries(settings).map(([key, value]) => `${escape(key)}=${escape(value)}\n`).join(""));
      // A file never blocks the broker, even while the event loop is busy. Its name goes with the folder.
      const logFile = openSync(join(folder, "log"), "a+");
      const running = new Process(program, ["--stop-with-stdin", `--config=${file}`, ...args], variables, logFile, folder);
      return [running, await running.readReadyLine()];
    } finally {
      removeFolder(folder);
    }
  }

  private constructor(
    program: string,
    args: string[],
    variables: object,
    private readonly logFile: number,
    private readonly folder: string,
  ) {
    const env = { ...inheritedVariables(), ...variables };
    // In a session of its own it cleans up after its parent's group is killed.
    this.child = spawn(program, args, { env, detached: true, windowsHide: true, stdio: ["pipe", "pipe", logFile] });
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
    this.dataDir = outcome.dataDir;
    // Nobody reads the log of a test that passes.
    for (const [warning] of this.readLog(0).matchAll(IGNORED_SETTINGS)) process.emitWarning(`ottla is ${warning}`);
    return outcome;
  }

  /** The port of a broker that has ended may be another test's by now. */
  checkRunning(action: string): void {
    if (this.stopping) throw new OttlaError(`cannot ${action}: the broker has been stopped`);
    const code = this.child.exitCode ?? this.child.signalCode;
    if (code !== null) throw this.failure(`cannot ${action}: ottla ended with ${code}`);
  }

  log(): string {
    return this.lastLog ?? this.readLog(Math.max(0, fstatSync(this.logFile).size - LOG_PART_BYTES));
  }

  /** The log from its start. The stream ends with the broker. */
  followLog(): Readable {
    this.checkRunning("follow the log");
    const stream = new PassThrough({ encoding: "utf8" });
    let position = 0;
    const copyNewPart = () => {
      const part = Buffer.alloc(fstatSync(this.logFile).size - position);
      position += readSync(this.logFile, part, 0, part.length, position);
      stream.write(part);
    };
    copyNewPart();
    const timer = setInterval(copyNewPart, LOG_POLL_MS).unref();
    // This runs before `end` closes the file, because it has waited for the exit longer.
    void this.exit.then(() => {
      clearInterval(timer);
      copyNewPart();
      stream.end();
    });
    return stream;
  }

  private readLog(start: number): string {
    const part = Buffer.alloc(LOG_PART_BYTES);
    return part.toString("utf8", 0, readSync(this.logFile, part, 0, part.length, start));
  }

  failure(what: string): OttlaError {
    if (this.child.pid === undefined) return new OttlaError(what);
    const log = this.log() || `(empty; is ${tmpdir()} full?)`;
    return new OttlaError(`${what}; the end of its log:\n${log}`);
  }

  async stop(): Promise<void> {
    const isFirst = !this.stopping;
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
    removeFolder(this.folder);
    // A broker that was killed has left its data. Only a directory that it has named itself is removed.
    if (problem && /[/\\]ottla-[0-9a-f]{16}$/.test(this.dataDir)) rmSync(this.dataDir, { recursive: true, force: true });
    return problem;
  }
}
