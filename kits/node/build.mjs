/**
 * build.mjs : makes `dist` with the compiled kit and the broker. A package manager runs it when it installs from a clone.
 * build.mjs FOLDER : only compiles the kit, for a release.
 */

import { execFileSync, execSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const HERE = fileURLToPath(new URL(".", import.meta.url));
/** These are no devDependencies, because npm does not install those for a path. */
const COMPILER = { "@types/node": "20.19.0", typescript: "6.0.3" };

/** @param {string} output */
function compile(output) {
  const room = mkdtempSync(join(tmpdir(), "ottla-compiler-"));
  try {
    writeFileSync(join(room, "package.json"), JSON.stringify({ dependencies: COMPILER }));
    // The options of the user's own command arrive as variables.
    const overrides = "--prefix . --no-global --no-dry-run --no-package-lock-only";
    execSync(`npm install ${overrides} --prefer-offline --ignore-scripts --no-audit --no-fund`, { cwd: room });
    const options = ["--project", HERE, "--typeRoots", join(room, "node_modules/@types"), "--outDir", output];
    execFileSync(process.execPath, [join(room, "node_modules/typescript/bin/tsc"), ...options], { stdio: "inherit" });
  } finally {
    rmSync(room, { recursive: true, force: true });
  }
}

/** @param {string} output */
function addBinary(output) {
  const { status, stdout } = spawnSync("sh", [join(HERE, "../binary")], { encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] });
  if (status !== 0) process.exit(1);
  // The tests of another project may be running the old one.
  const part = join(output, `part-${process.pid}`);
  copyFileSync(stdout.trimEnd(), part);
  renameSync(part, join(output, "ottla"));
}

const [folder] = process.argv.slice(2);
compile(folder ?? join(HERE, "dist"));
if (!folder && process.platform !== "win32") addBinary(join(HERE, "dist"));
// Windows has no shell for `kits/binary`, and without a broker the kit still installs there.
else if (!folder && process.env.OTTLA_BIN) copyFileSync(process.env.OTTLA_BIN, join(HERE, "dist/ottla.exe"));
