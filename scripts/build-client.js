/**
 * Makes `dist/proglog-client-VERSION.tgz`, and prints its path. It is the package `proglog` without the server and the CLI,
 * and has no dependencies. The script packs committed files, so it runs in a fresh clone.
 */
import { execSync } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { exportedFiles, withImports } from "./build/imports.js";
import { withOptionalPeers } from "./build/manifest.js";

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
const full = withOptionalPeers(JSON.parse(readFileSync("package.json", "utf8")));
const { "./server": _server, "./testing": _testing, ...exports } = full.exports;
const kept = [
  "name",
  "version",
  "license",
  "type",
  "engines",
  "sideEffects",
  "peerDependencies",
  "peerDependenciesMeta",
];
const manifest = {
  ...Object.fromEntries(kept.map((field) => [field, full[field]])),
  description: "The client library of proglog, a durable, replicated commit log.",
  // It has the name of the full package, so that imports are the same, and must not replace that in a registry.
  private: true,
  exports,
};

mkdirSync("dist", { recursive: true });
const dir = mkdtempSync("dist/npm-client-");
const file = resolve(`dist/proglog-client-${full.version}.tgz`);
try {
  const entries = exportedFiles(exports).filter((path) => path !== "package.json");
  for (const path of ["LICENSE", ...withImports(entries)]) cpSync(path, join(dir, path));
  writeFileSync(join(dir, "package.json"), `${JSON.stringify(manifest, undefined, 2)}\n`);
  execSync("npm pack --loglevel=error", { cwd: dir });
  renameSync(join(dir, `proglog-${full.version}.tgz`), file);
} finally {
  rmSync(dir, { recursive: true });
}
process.stdout.write(`${file}\n`);
