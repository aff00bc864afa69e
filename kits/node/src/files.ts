/** The files of a container. A child process gets those that its variables name, as copies in a private folder. */

import { readFile, rm, stat, writeFile } from "node:fs/promises";
import { basename, join, sep } from "node:path";

import { refuse, type Variables } from "./image.js";

type Bytes = string | Uint8Array;
export type ContainerFile = { target: string; mode?: number | string } & ({ source: string } | { content: Bytes | AsyncIterable<Bytes> });

/** A path is a whole value, or a part of one as in `-Dkey=PATH`. */
const WORD = /[^\s=,:"']+/g;

/** Returns the KAFKA_* variables, with the path of each copy in place of its target. */
export async function placeFiles(files: readonly ContainerFile[], variables: Variables, folder: string): Promise<Variables> {
  const own = Object.entries(variables).filter(([name]) => name.startsWith("KAFKA_"));
  const named = own.flatMap(([, value]) => String(value).match(WORD) ?? []);
  const copies = new Map<string, string>();
  for (const [index, file] of files.entries()) {
    if (!named.includes(file.target)) refuse(`the file \`${file.target}\`, whose path is in no KAFKA_* variable,`);
    if ("source" in file && (await stat(file.source)).isDirectory()) refuse(`the folder \`${file.target}\``);
    // Only the last name is kept, so that no target leads out of the folder.
    const copy = join(folder, `${index}-${basename(file.target)}`);
    await writeFile(copy, "source" in file ? await readFile(file.source) : file.content);
    // A backslash would be an escape in a JAAS option.
    copies.set(file.target, copy.split(sep).join("/"));
  }
  return Object.fromEntries(own.map(([name, value]) => [name, String(value).replace(WORD, (word) => copies.get(word) ?? word)]));
}

export async function removeFiles(folder: string | undefined): Promise<void> {
  if (folder) await rm(folder, { recursive: true, force: true });
}
