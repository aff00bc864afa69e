/** JSON as the broker speaks it: fields in snake case, and integers of 64 bits. */

import { randomUUID } from "node:crypto";
import { inspect } from "node:util";

/** Marks a string that stands for an integer, because Node 20 has no access to the digits in JSON. */
const DIGITS = randomUUID();
const MARKED_DIGITS = new RegExp(`"${DIGITS}(-?\\d+)"`, "g");
const STRING_OR_NUMBER = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g;

/** Whether the value keeps its content elsewhere than in fields, so that JSON and `...` would make `{}` of it. */
function isOpaque(value: unknown): boolean {
  return typeof value === "object" && /^\[object (Map|Set|Promise|Blob|ArrayBuffer)]$/.test(Object.prototype.toString.call(value));
}

/** Without types, a mistake such as `requests(match, 1)` would be ignored, and its test would pass. */
export function fieldsOf<T extends object>(parameter: string, value: T): T {
  if (typeof value === "object" && value !== null && !Array.isArray(value) && !isOpaque(value)) return value;
  throw new TypeError(`\`${parameter}\` must be a plain object, not ${inspect(value)}`);
}

export function stringify(value: unknown): string {
  const text = JSON.stringify(value, (key, part: unknown) => {
    // JSON would turn it into null, and so a value into a tombstone.
    if (typeof part === "number" && !Number.isFinite(part)) throw new RangeError(`\`${key}\` is ${part}, which JSON cannot express`);
    if (isOpaque(part)) throw new TypeError(`\`${key}\` is ${part}, which JSON cannot express`);
    return typeof part === "bigint" ? `${DIGITS}${part}` : part;
  });
  return text.replace(MARKED_DIGITS, "$1");
}

/** Parses an answer, with its fields in camel case. */
export function parse<T>(text: string): T {
  return parseExactly(text, (fields) => renamed(fields, (name) => name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())));
}

/** Parses JSON without losing a digit of any integer. */
export function parseExactly<T>(text: string, convert = (fields: object): object => fields): T {
  const mark = (token: string) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${DIGITS}${token}"` : token);
  return JSON.parse(text.replace(STRING_OR_NUMBER, mark), (_, part: unknown) => {
    if (typeof part === "string" && part.startsWith(DIGITS)) return BigInt(part.slice(DIGITS.length));
    if (typeof part !== "object" || part === null || Array.isArray(part)) return part;
    return convert(part);
  });
}

/** Renames the object's own fields only, so that a record's value stays as it is. */
export function snakeCased(fields: object): Record<string, unknown> {
  return renamed(fields, (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`));
}

function renamed(fields: object, rename: (name: string) => string): Record<string, unknown> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [rename(name), value]));
}
