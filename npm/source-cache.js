// @ts-check
// Keeps sources without their types in the user's cache directory (ADR 5).
//
// An entry is named after a hash of its source and the version of Node.js, so it cannot be stale. It begins with a
// checksum, so it needs no lock, rename or sync: concurrent writers write the same bytes, and an incomplete entry is a miss.
import { createHash } from "node:crypto";
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, isAbsolute, join } from "node:path";

/** A process that adds to a directory with this many entries empties it first. One version has about 1,100 sources. */
export const ENTRIES_MAX = 4_000;

const HASH_LENGTH = 64;
const ENTRY_NAME = /^[0-9a-f]{64}$/;

const ROOT_USER = 0;
const WRITABLE_BY_OTHERS = 0o022;
const STICKY = 0o1000;

/** @typedef {(source: string) => string} Strip */

/**
 * @param {Strip} strip
 * @param {NodeJS.ProcessEnv} env
 * @returns {Strip | undefined} `strip` with a cache; undefined if the user has no private directory for one
 */
export function withCache(strip, env) {
  const directory = openDirectory(env);
  if (directory === undefined) return undefined;
  const write = entryWriter(directory);
  return (source) => {
    const name = hash(`${process.version} ${process.versions["amaro"]}\n`, source);
    const cached = readEntry(directory, name);
    if (cached !== undefined) return cached;
    const stripped = strip(source);
    write(name, stripped);
    return stripped;
  };
}

/**
 * @param {string} directory
 * @param {string} name
 */
function readEntry(directory, name) {
  try {
    const entry = readFileSync(join(directory, name), "utf8");
    const text = entry.slice(HASH_LENGTH);
    return entry.startsWith(hash(name, text)) ? text : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns a function that writes entries until one fails, as it does on a full or read-only disk.
 *
 * @param {string} directory
 * @returns {(name: string, text: string) => void}
 */
function entryWriter(directory) {
  let hasRoom = false;
  let hasFailed = false;
  return (name, text) => {
    if (hasFailed) return;
    try {
      if (!hasRoom) makeRoom(directory);
      hasRoom = true;
      writeFileSync(join(directory, name), hash(name, text) + text, { mode: 0o600 });
    } catch {
      hasFailed = true;
    }
  };
}

/** @param {string} directory */
function makeRoom(directory) {
  const names = readdirSync(directory).filter((name) => ENTRY_NAME.test(name));
  if (names.length < ENTRIES_MAX) return;
  for (const name of names) rmSync(join(directory, name), { force: true });
}

/**
 * @param {string} prefix
 * @param {string} text
 */
function hash(prefix, text) {
  return createHash("sha256").update(prefix).update(text).digest("hex");
}

/** @param {NodeJS.ProcessEnv} env */
function openDirectory({ XDG_CACHE_HOME = "", HOME = "", NODE_DISABLE_COMPILE_CACHE }) {
  // Windows has no user IDs, and its modes do not say who can write.
  const user = process.geteuid?.();
  if (user === undefined || NODE_DISABLE_COMPILE_CACHE !== undefined) return undefined;
  const caches = isAbsolute(XDG_CACHE_HOME) ? XDG_CACHE_HOME : HOME && join(HOME, ".cache");
  if (!isAbsolute(caches)) return undefined;
  try {
    if (!existsSync(caches)) createIn(dirname(caches), basename(caches), user);
    const directory = createIn(caches, "proglog", user);
    const stats = lstatSync(directory);
    return stats.isDirectory() && stats.uid === user && (stats.mode & 0o077) === 0
      ? directory
      : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Creates a private directory, unless the name exists.
 *
 * @param {string} parent
 * @param {string} name
 * @param {number} user
 * @returns {string} its path, without symbolic links in `parent`
 * @throws if another user could replace it. That is so under `sudo` with the caller's HOME.
 */
function createIn(parent, name, user) {
  const path = join(realpathSync(parent), name);
  for (let above = path; above !== dirname(above);) {
    above = dirname(above);
    const { uid, mode } = lstatSync(above);
    const isOwned = uid === user || uid === ROOT_USER;
    // In a sticky directory such as /tmp, users cannot replace each other's files.
    const isShared = (mode & WRITABLE_BY_OTHERS) !== 0 && (mode & STICKY) === 0;
    if (!isOwned || isShared) throw new Error(`Another user can write to ${above}`);
  }
  mkdirSync(path, { recursive: true, mode: 0o700 });
  return path;
}
