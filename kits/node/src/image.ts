/** What the name, the variables and the scripts of a Kafka image mean for a child process. */

import { BROKER_VARIABLE, OttlaError } from "./process.js";
import type { Ready } from "./types.js";

export type Variables = Record<string, string>;

export const CLIENT_PORT = 9093;
const BROKER_PORT = 9092;
const IMAGE = /(?:^|\/)(?:(?:apache|bitnami\w*)\/kafka(?:-native)?|(cp-kafka|cp-server|confluent-local)):(\d+)\.(\d+)/;
/** `--as-kafka` offers only what a release has by default. */
const EARLY_ACCESS = new RegExp(
  "^KAFKA_(CFG_)?((UNSTABLE_\\w+|GROUP_COORDINATOR_NEW)_ENABLE=true|(GROUP_SHARE|GROUP_STREAMS|SHARE)_" +
    "|GROUP_COORDINATOR_REBALANCE_PROTOCOLS=.*(consumer|share|streams))",
  "i",
);
/** Addresses, directories and the quorum hold only inside a container. */
const CONTAINER_ONLY =
  /^KAFKA_(CFG_)?((ADVERTISED_)?LISTENERS|PROCESS_ROLES|(METADATA_)?LOG_DIRS?|ZOOKEEPER_.*|CONTROLLER_(QUORUM_.*|LISTENER_NAMES))$/;
/** ZooKeeper asks for no login, and as a rule neither does the inter-broker listener. */
const INTERNAL_ADDRESS = new RegExp(` --(zookeeper|authorizer-properties|(bootstrap-server|broker-list)[ =]\\S*:${BROKER_PORT})\\b`);
const SCRIPT =
  /(?:^|\/)kafka-(topics|configs|acls|(?:\w+-)?groups|get-offsets|console-(?:consumer|producer)|broker-api-versions|log-dirs|features)(?:\.sh)?$/;
/** Blanks, a continued line, or a piece of a word: in single quotes, in double quotes, escaped or plain. */
const SHELL_PIECE = /^(?:([ \t]+)|\\\n|'([^']*)'|"((?:[^"\\$`]|\\.)*)"|\\(.)|([^\s'"\\|&;<>(){}$`#~]+))/s;

export function refuse(what: string): never {
  throw new OttlaError(`${what} needs a real container, but Ottla runs as a child process here; use Testcontainers for this test`);
}

/** The binary knows the releases from 3.0 to 4.4. */
export function releaseOf(image: string, variables: Variables): string | undefined {
  const found = IMAGE.exec(image);
  if (!found || "OTTLA_TEST_AS_KAFKA" in variables) return undefined;
  if (Object.entries(variables).some(([name, value]) => EARLY_ACCESS.test(`${name}=${value}`))) return undefined;
  // Confluent's 7.N is Kafka's 3.N.
  const major = Number(found[2]) - (found[1] ? 4 : 0);
  const minor = Number(found[3]);
  if (major < 3) return "3.0";
  return major === 3 || (major === 4 && minor <= 4) ? `${major}.${minor}` : undefined;
}

export function localVariables(variables: Variables, fixedPorts: ReadonlyMap<number, number>): Variables {
  if (variables.KAFKA_CONTROLLER_QUORUM_VOTERS?.includes(",")) refuse("a quorum of several voters");
  const local = Object.fromEntries(Object.entries(variables).filter(([name]) => BROKER_VARIABLE.test(name) && !CONTAINER_ONLY.test(name)));
  const address = (port: number) => `localhost:${fixedPorts.get(port) ?? 0}`;
  // The original also has these two, whatever the variables say.
  local.KAFKA_LISTENERS = `PLAINTEXT://${address(CLIENT_PORT)},BROKER://${address(BROKER_PORT)}`;
  if (local.KAFKA_AUTHORIZER_CLASS_NAME === "kafka.security.authorizer.AclAuthorizer") {
    local.KAFKA_AUTHORIZER_CLASS_NAME = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
  }
  return local;
}

/** Undefined if the line needs more of a shell than its quoting. */
function shellWords(line: string): string[] | undefined {
  const words: string[] = [];
  for (let rest = line.trim(), isInWord = false; rest; ) {
    const piece = SHELL_PIECE.exec(rest);
    if (!piece) return undefined;
    rest = rest.slice(piece[0].length);
    const text = piece[2] ?? piece[3]?.replace(/\\(?:\n|(["\\$`]))/g, "$1") ?? piece[4] ?? piece[5];
    if (piece[1]) {
      isInWord = false;
    } else if (text !== undefined) {
      words.push((isInWord ? words.pop() : "") + text);
      isInWord = true;
    }
  }
  return words;
}

/** Only Kafka's client scripts run, since anything else would act on this machine. */
export function toolArguments(command: string | readonly string[], { bootstrap, interBroker = bootstrap }: Ready): string[] {
  let words = typeof command === "string" ? command.trim().split(/\s+/) : command;
  if (words.length === 3 && /^(\S*\/)?(ba)?sh -[el]*c$/.test(`${words[0]} ${words[1]}`)) words = shellWords(words[2]) ?? words;
  const script = SCRIPT.exec(words[0] ?? "");
  if (!script) refuse(`the command ${JSON.stringify(words)}, which is none of Kafka's client scripts,`);
  const args = ["tools", script[1], "--bootstrap-server", INTERNAL_ADDRESS.test(words.join(" ")) ? interBroker : bootstrap];
  for (let index = 1; index < words.length; index++) {
    if (!/^--(bootstrap-server|broker-list|zookeeper|authorizer-properties)(=|$)/.test(words[index])) args.push(words[index]);
    else if (!words[index].includes("=")) index++;
  }
  return args;
}
