// @ts-check
// Installs the server's packages or all packages of package-lock.json, unless they are installed.
// This file and those that import it are JavaScript, so that an old Node.js can load them and be refused.
import { spawn } from "node:child_process";
import {
  appendFileSync,
  closeSync,
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { exitIfUnsupported } from "../npm/runtime.js";
import { exitAs, waitFor } from "./launcher.js";
import { findProblem, hasDevelopmentPackages, INSTALLED, manifestsOf, ROOT } from "./packages.js";

/** @typedef {import("./packages.js").Scope} Scope */

const MODULES = join(ROOT, "node_modules");
/**
 * npm runs here, because `npm ci` cannot install a selection of the development packages, and
 * begins by deleting the packages that a running server may still have to load.
 */
const STAGING = join(MODULES, ".staging-area");
const LOG = join(ROOT, "dist/setup.log");
/** Lists the processes that are installing, one process ID a line. */
const LOCK = join(ROOT, "dist/setup.lock");
const LOCK_POLL_MS = 200;
/** An older lock is stale even if its process ID is in use again. */
const LOCK_AGE_MS_MAX = 30 * 60_000;
const LOG_LINES_SHOWN = 20;

/**
 * Resolves when the packages are installed. Exits the process if they cannot be.
 *
 * @param {Scope} scope
 */
export async function setUp(scope) {
  exitIfUnsupported();
  if (findProblem(scope) === undefined) return;
  try {
    mkdirSync(join(ROOT, "dist"), { recursive: true });
    await lock();
    const status = await installUnlessCurrent(scope).finally(() => rmSync(LOCK, { force: true }));
    if (status !== undefined) exitAs(status);
  } catch (error) {
    say(`Cannot install the packages: ${error instanceof Error ? error.message : error}`);
    process.exit(1);
  }
}

/**
 * @param {Scope} needed
 * @returns how to exit if a signal interrupted the installation
 */
async function installUnlessCurrent(needed) {
  const problem = findProblem(needed);
  if (problem === undefined) return undefined;
  // An update for `npm start` must not remove a developer's tools.
  const wasComplete = hasDevelopmentPackages();
  const scope = wasComplete ? "all" : needed;
  const isAddition = !wasComplete && findProblem("server") === undefined;
  const reason = isAddition ? "only the server's are installed" : problem;
  say(
    scope === "all"
      ? `Running "npm ci" for all packages, because ${reason}. This can take a few minutes.`
      : `Running "npm ci" for the server's packages, because ${reason}.`,
  );
  const manifests = manifestsOf(scope);
  if (!isAddition) removePackages();
  prepareStaging(manifests);
  const { code, signal, received } = await runNpm();
  if (received !== undefined) return { code: null, signal: received };
  if (code !== 0) {
    const lines = readFileSync(LOG, "utf8").trimEnd().split("\n").slice(-LOG_LINES_SHOWN);
    throw new Error(
      `"npm ci" exited with ${code ?? signal}. These are the last lines of ${LOG}:\n\n${lines.join("\n")}`,
    );
  }
  moveStagedPackages();
  const remaining = findProblem(scope);
  if (remaining === undefined) return undefined;
  throw new Error(
    `"npm ci" succeeded, but ${remaining}. ` +
      "The Bun and Node.js packages must run their install scripts. Check that npm's ignore-scripts setting is off.",
  );
}

/** Keeps the directory itself, which may be a mount point. */
function removePackages() {
  // After an interruption, the list must not describe the previous installation.
  rmSync(join(ROOT, INSTALLED), { force: true });
  mkdirSync(MODULES, { recursive: true });
  for (const name of readdirSync(MODULES)) {
    rmSync(join(MODULES, name), { recursive: true, force: true });
  }
}

/** @param {Record<string, unknown>} manifests */
function prepareStaging(manifests) {
  rmSync(STAGING, { recursive: true, force: true });
  mkdirSync(STAGING);
  if (existsSync(join(ROOT, ".npmrc"))) copyFileSync(join(ROOT, ".npmrc"), join(STAGING, ".npmrc"));
  for (const [name, json] of Object.entries(manifests)) {
    writeFileSync(join(STAGING, name), JSON.stringify(json));
  }
}

/** Writes the list of the packages last, so that an interrupted move counts as no installation. */
function moveStagedPackages() {
  const list = readFileSync(join(STAGING, INSTALLED));
  for (const directory of [STAGING, ROOT]) rmSync(join(directory, INSTALLED), { force: true });
  moveMissing(join(STAGING, "node_modules"), MODULES);
  rmSync(STAGING, { recursive: true });
  writeFileSync(join(ROOT, INSTALLED), list);
}

/**
 * Merges one directory into another, and replaces no file.
 *
 * @param {string} from
 * @param {string} to
 */
function moveMissing(from, to) {
  for (const name of readdirSync(from)) {
    const existing = lstatSync(join(to, name), { throwIfNoEntry: false });
    if (existing === undefined) renameSync(join(from, name), join(to, name));
    else if (existing.isDirectory()) moveMissing(join(from, name), join(to, name));
  }
}

async function runNpm() {
  const flags = ["--include=dev", "--include=optional", "--loglevel=error"];
  const log = openSync(LOG, "w");
  /** @type {import("node:child_process").SpawnOptions} */
  const options = { cwd: STAGING, stdio: ["ignore", log, log] };
  // On Windows, npm is a batch file.
  const npm =
    process.platform === "win32"
      ? spawn(`npm ci ${flags.join(" ")}`, { ...options, shell: true })
      : spawn("npm", ["ci", ...flags], options);
  closeSync(log);
  // npm continues if this process is killed.
  if (npm.pid !== undefined) appendFileSync(LOCK, `${npm.pid}\n`);
  /** @type {NodeJS.Signals | undefined} */
  let received;
  // npm would finish its downloads before it handles the signal. The next run repairs what it leaves.
  const status = await waitFor(npm, (signal) => {
    received = signal;
    npm.kill("SIGKILL");
  });
  return { ...status, received };
}

/** Waits for an installation in another terminal, which uses the same directories. */
async function lock() {
  for (let hasWaited = false; ; hasWaited = true) {
    try {
      writeFileSync(LOCK, `${process.pid}\n`, { flag: "wx" });
      return;
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== "EEXIST") throw error;
    }
    if (isLockStale()) {
      rmSync(LOCK, { force: true });
      continue;
    }
    if (!hasWaited) say(`Waiting for another installation to finish (lock file: ${LOCK})`);
    await setTimeout(LOCK_POLL_MS);
  }
}

function isLockStale() {
  try {
    const ageMs = Date.now() - statSync(LOCK).mtimeMs;
    const pids = readFileSync(LOCK, "utf8").split("\n").filter(Boolean).map(Number);
    // The file is empty for a moment after its creation.
    if (pids.length === 0) return ageMs > LOCK_POLL_MS;
    return ageMs > LOCK_AGE_MS_MAX || !pids.some(isRunning);
  } catch {
    return false; // it has just been released
  }
}

/** @param {number} pid */
export function isRunning(pid) {
  try {
    return pid !== process.pid && process.kill(pid, 0);
  } catch {
    return false;
  }
}

/** @param {string} message */
function say(message) {
  process.stderr.write(`proglog: ${message}\n`);
}
