// @ts-check
// Selects the packages of package-lock.json that a task needs, and compares them with node_modules.
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { versionOf } from "./launcher.js";

export const ROOT = fileURLToPath(new URL("..", import.meta.url));
export const BUN = join(ROOT, "node_modules/bun/bin/bun.exe");
export const NODE = join(ROOT, "node_modules/node/bin/node");
/** npm writes this list of the installed packages as the last step of an installation. */
export const INSTALLED = "node_modules/.package-lock.json";

/**
 * "server" selects the runtime dependencies and the package `bun`, which is a development dependency because it has an
 * install script.
 *
 * @typedef {"server" | "all"} Scope
 */

/**
 * @typedef {object} LockedPackage
 * @property {string} [version]
 * @property {string} [integrity]
 * @property {boolean} [dev]
 * @property {boolean} [optional]
 * @property {Record<string, string>} [optionalDependencies]
 */

/** @typedef {Record<string, LockedPackage>} Packages by their paths; "" is the checkout itself */

/**
 * @param {Scope} scope
 * @returns {string | undefined} why an installation is needed
 */
export function findProblem(scope) {
  const installed = readPackages(INSTALLED);
  if (installed === undefined) return "the packages are not installed";
  const locked = readPackages("package-lock.json");
  if (locked === undefined) return "package-lock.json cannot be read";
  const needed = scope === "all" ? locked : serverPackages(locked);
  for (const [path, { version, integrity, optional }] of Object.entries(needed)) {
    const found = installed[path];
    // Optional packages are those of other platforms.
    if (path === "" || (found === undefined && optional === true)) continue;
    if (found === undefined || !existsSync(join(ROOT, path, "package.json"))) {
      return `${path} is missing`;
    }
    if (found.version !== version || (integrity !== undefined && found.integrity !== integrity)) {
      return `${path} differs from package-lock.json`;
    }
  }
  const extra = Object.keys(installed).find((path) => locked[path] === undefined);
  if (extra !== undefined) return `${extra} is not in package-lock.json`;
  const runtimes = scope === "all" ? [BUN, NODE] : [BUN];
  const broken = runtimes.find((runtime) => versionOf(runtime) === undefined);
  return broken === undefined ? undefined : `${broken} does not run`;
}

/** Whether the last installation included packages that the server does not need. */
export function hasDevelopmentPackages() {
  const installed = readPackages(INSTALLED) ?? {};
  return Object.keys(serverPackages(installed)).length < Object.keys(installed).length;
}

/**
 * The files from which `npm ci` installs a scope. Each package keeps its locked path, version and
 * integrity hash, so the server's installation is a subset of the complete one.
 *
 * @param {Scope} scope
 * @returns {Record<string, unknown>} the JSON of each file, by its name
 */
export function manifestsOf(scope) {
  const manifest = readJson("package.json");
  const lock = readJson("package-lock.json");
  if (scope === "server") {
    manifest.devDependencies = { bun: manifest.devDependencies.bun };
    lock.packages = serverPackages(lock.packages);
    lock.packages[""].devDependencies = manifest.devDependencies;
  }
  return { "package.json": manifest, "package-lock.json": lock };
}

/**
 * @param {Packages} packages
 * @returns {Packages}
 */
function serverPackages(packages) {
  // Bun has one optional package with the executable for each platform.
  const platforms = Object.keys(packages["node_modules/bun"]?.optionalDependencies ?? {});
  const bunPaths = ["bun", ...platforms].map((name) => `node_modules/${name}`);
  return Object.fromEntries(
    Object.entries(packages).filter(([path, { dev }]) => dev !== true || bunPaths.includes(path)),
  );
}

/**
 * @param {string} lockFile
 * @returns {Packages | undefined} undefined if the file is missing or invalid
 */
function readPackages(lockFile) {
  try {
    return readJson(lockFile).packages;
  } catch {
    return undefined;
  }
}

/** @param {string} path relative to the checkout */
function readJson(path) {
  return JSON.parse(readFileSync(join(ROOT, path), "utf8"));
}
