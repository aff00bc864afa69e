/** Takes the place of `@testcontainers/kafka`. The broker is a child process, so it needs neither Docker nor Testcontainers. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { text } from "node:stream/consumers";

import { type Broker, start } from "./broker.js";
import { type ContainerFile, placeFiles, removeFiles } from "./files.js";
import { CLIENT_PORT, localVariables, refuse, releaseOf, toolArguments, type Variables } from "./image.js";
import { binary, inheritedVariables } from "./process.js";
import type { Options } from "./types.js";

// eslint-disable-next-line @typescript-eslint/ban-ts-comment
/** @ts-ignore The kit's declarations must also compile in a project without Node's types. */
type Readable = import("node:stream").Readable;
type Method<Result> = (...args: unknown[]) => Result;
type Port = number | string | { container: number; host: number; protocol?: string };

interface ExecResult {
  output: string;
  stdout: string;
  stderr: string;
  exitCode: number;
}

interface StoppedContainer {
  getId(): string;
  copyArchiveFromContainer: Method<Promise<never>>;
}

function refused<Result>(what: string): Method<Result> {
  return () => refuse(what);
}

function rejected(what: string): Method<Promise<never>> {
  return async () => refuse(what);
}

/** A broker of the release that the image's tag names. */
export class KafkaContainer {
  protected environment: Variables = {
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    KAFKA_INTER_BROKER_LISTENER_NAME: "BROKER",
  };
  readonly #image: string;
  readonly #fixedPorts = new Map<number, number>();
  readonly #files: ContainerFile[] = [];
  readonly #options: Options = {};
  readonly #labels: Variables = {};
  #name = "ottla";
  #logConsumer?: (stream: Readable) => unknown;

  /** The default is that of Testcontainers 10. Later releases have none. */
  constructor(image = "confluentinc/cp-kafka:7.2.2") {
    this.#image = image;
  }

  /** Adds options of the kit's `start()`, such as `topics`, `login` or `asKafka`. */
  withOttla(options: Options): this {
    Object.assign(this.#options, options);
    return this.withEnvironment(options.variables ?? {});
  }

  withEnvironment(environment: Variables): this {
    Object.assign(this.environment, environment);
    return this;
  }

  withExposedPorts(...ports: Port[]): this {
    for (const port of ports) {
      if (typeof port === "object") this.#fixedPorts.set(port.container, port.host);
    }
    return this;
  }

  /** The start refuses a file whose path is in no KAFKA_* variable. */
  withCopyFilesToContainer(files: readonly ContainerFile[]): this {
    this.#files.push(...files);
    return this;
  }

  withCopyContentToContainer = this.withCopyFilesToContainer;
  withBindMounts = this.withCopyFilesToContainer;

  withName(name: string): this {
    this.#name = name;
    return this;
  }

  withLabels(labels: Variables): this {
    Object.assign(this.#labels, labels);
    return this;
  }

  withLogConsumer(consumer: (stream: Readable) => unknown): this {
    this.#logConsumer = consumer;
    return this;
  }

  /** Resolves when the broker serves clients, so there is nothing else to wait for. */
  async start(): Promise<StartedKafkaContainer> {
    const asKafka = releaseOf(this.#image, this.environment);
    const variables = localVariables(this.environment, this.#fixedPorts);
    const folder = this.#files.length > 0 ? await mkdtemp(join(tmpdir(), "ottla-files-")) : undefined;
    try {
      if (folder) Object.assign(variables, await placeFiles(this.#files, variables, folder));
      const broker = await start({ asKafka, ...this.#options, variables });
      this.#logConsumer?.(broker.followLog());
      return new StartedKafkaContainer(broker, this.#name, { ...this.#labels }, folder);
    } catch (error) {
      await removeFiles(folder);
      throw error;
    }
  }

  // No client can see the effect of these.
  withKraft: Method<this> = () => this;
  withStartupTimeout: Method<this> = () => this;
  withWaitStrategy: Method<this> = () => this;
  withHealthCheck: Method<this> = () => this;
  withPullPolicy: Method<this> = () => this;
  withPlatform: Method<this> = () => this;
  withHostname: Method<this> = () => this;
  withUser: Method<this> = () => this;
  withWorkingDir: Method<this> = () => this;
  withTmpFs: Method<this> = () => this;
  withUlimits: Method<this> = () => this;
  withResourcesQuota: Method<this> = () => this;
  withSharedMemorySize: Method<this> = () => this;
  withIpcMode: Method<this> = () => this;
  withPrivilegedMode: Method<this> = () => this;
  withSecurityOpt: Method<this> = () => this;
  withAddedCapabilities: Method<this> = () => this;
  withDroppedCapabilities: Method<this> = () => this;
  withDefaultLogDriver: Method<this> = () => this;
  withAutoCleanup: Method<this> = () => this;
  withAutoRemove: Method<this> = () => this;

  withNetwork = refused<this>("a network");
  withNetworkMode = refused<this>("a network");
  withNetworkAliases = refused<this>("a network");
  withExtraHosts = refused<this>("a network");
  withZooKeeper = refused<this>("a ZooKeeper");
  withSaslSslListener = refused<this>("a listener with a key store's file");
  withCopyDirectoriesToContainer = refused<this>("a folder");
  withCopyArchivesToContainer = refused<this>("an archive");
  withCopyToContainerOptions = refused<this>("a file");
  withCommand = refused<this>("a command for the start");
  withEntrypoint = refused<this>("a command for the start");
  withReuse = refused<this>("reuse");
}

/** It fits Testcontainers' type `StartedTestContainer`. `ottla` has the kit's own calls. */
export class StartedKafkaContainer {
  readonly ottla: Broker;
  readonly #name: string;
  readonly #labels: Variables;
  readonly #folder?: string;

  /** @internal */
  constructor(broker: Broker, name: string, labels: Variables, folder?: string) {
    this.ottla = broker;
    this.#name = name;
    this.#labels = labels;
    this.#folder = folder;
  }

  getHost(): string {
    return "localhost";
  }

  getHostname(): string {
    return this.getHost();
  }

  getFirstMappedPort(): number {
    return Number(this.ottla.bootstrapServers.split(":").at(-1));
  }

  getMappedPort(port: number | string, protocol = "tcp"): number {
    const wanted = String(port).includes("/") ? port : `${port}/${protocol}`;
    if (wanted !== `${CLIENT_PORT}/tcp`) refuse(`the port ${wanted}, which is not the clients' port ${CLIENT_PORT},`);
    return this.getFirstMappedPort();
  }

  /** No container of Docker's has this id. */
  getId(): string {
    return basename(this.ottla.ready.dataDir);
  }

  getName(): string {
    return `/${this.#name}`;
  }

  getLabels(): Variables {
    return this.#labels;
  }

  getNetworkNames(): string[] {
    return [];
  }

  /** The whole log, as it grows. */
  logs(options?: object): Promise<Readable>;
  async logs(): Promise<Readable> {
    return this.ottla.followLog();
  }

  /** Runs one of Kafka's client scripts against this broker, whichever host the command names. */
  exec(command: string | readonly string[], options?: object): Promise<ExecResult>;
  async exec(command: string | readonly string[]): Promise<ExecResult> {
    this.ottla.checkRunning("run a script");
    const args = toolArguments(command, this.ottla.ready);
    const tool = spawn(binary(), args, { env: inheritedVariables(), stdio: ["ignore", "pipe", "pipe"] });
    const [stdout, stderr] = await Promise.all([text(tool.stdout), text(tool.stderr), once(tool, "exit")]);
    return { output: stdout + stderr, stdout, stderr, exitCode: tool.exitCode ?? 1 };
  }

  stop(options?: object): Promise<StoppedContainer>;
  async stop(): Promise<StoppedContainer> {
    await this.ottla.stop().finally(() => removeFiles(this.#folder));
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  getNetworkId = refused<string>("a network");
  getIpAddress = refused<string>("a network");
  restart = rejected("a restart, unlike a pause,");
  commit = rejected("a new image");
  copyArchiveFromContainer = rejected("a file");
  copyArchiveToContainer = rejected("a file");
  copyDirectoriesToContainer = rejected("a file");
  copyFilesToContainer = rejected("a file");
  copyContentToContainer = rejected("a file");
}
