import { hasReason, isNoSpace, ProglogError, platformCode } from "../base/errors.ts";
import { toPosition } from "../base/units.ts";
import type { File, FileSystem } from "../platform/file-system.ts";
import type { ProcessIdentity } from "../platform/process.ts";
import { readJson } from "./atomic-file.ts";
import { namingPlatformErrors } from "./errors.ts";
import { HELD_NAME, LOCK_NAME } from "./layout.ts";

export interface DirectoryLock {
  /** False when the file system has no locks: then a process in another container may use the directory, too. */
  readonly isSure: boolean;
  release(): Promise<void>;
}

/**
 * Locks the data directory for this process: with a lock of the operating system, which ends with the process, and by name
 * ({@link lockByName}), the only lock that servers up to 0.1.0 check.
 *
 * @param isAlive says whether a process still runs
 * @throws DATA_DIR_LOCKED (metadata `pid`) when another one has it; DISK_FULL, DISK_FAILED
 */
export async function lockDirectory(
  fs: FileSystem,
  self: ProcessIdentity,
  isAlive: (holder: ProcessIdentity) => boolean | Promise<boolean>,
): Promise<DirectoryLock> {
  const held = await namingPlatformErrors(`lock "${HELD_NAME}"`, () => fs.lock(HELD_NAME));
  if (held === "taken") throw directoryLocked((await readHolder(fs)) ?? {});
  const unlock = () => {
    if (held !== "unsupported") held.release();
  };
  // The name may be left of a thread of this process that has ended, or of a process whose ID has been reused. If either
  // still ran, it would hold the lock.
  const isLeft = (holder: ProcessIdentity) =>
    isSame(holder, self) || [holder, self].every(isAmbiguous);
  const isOtherAlive = async (holder: ProcessIdentity) =>
    !(held !== "unsupported" && isLeft(holder)) && (await isAlive(holder));
  try {
    const named = await lockByName(fs, self, isOtherAlive).catch(async (error: unknown) => {
      // The system's lock is enough: a full disk may have no room even for a file's name.
      if (held === "unsupported" || !hasReason(error, "DISK_FULL")) throw error;
      const holder = await readHolder(fs);
      if (holder !== undefined && (await isOtherAlive(holder))) throw directoryLocked(holder);
      return { release: () => fs.remove(LOCK_NAME) };
    });
    const release = () => named.release().finally(unlock);
    return { isSure: held !== "unsupported", release };
  } catch (error) {
    unlock();
    throw error;
  }
}

function isSame(left: ProcessIdentity, right: ProcessIdentity): boolean {
  const isSameStart = left.bootId === right.bootId && left.startTime === right.startTime;
  return isSameStart && left.pid === right.pid;
}

/** Without a start time, as on Windows, a process cannot be told from a later one with the same ID. */
function isAmbiguous({ startTime }: ProcessIdentity): boolean {
  return startTime === "";
}

/** The process that uses the directory now; undefined when none does. Changes nothing. */
export async function holderOf(
  fs: FileSystem,
  isAlive: (holder: ProcessIdentity) => boolean,
): Promise<Partial<ProcessIdentity> | undefined> {
  const holder = await readHolder(fs);
  if (await fs.isLocked(HELD_NAME)) return holder ?? {};
  return holder !== undefined && isAlive(holder) ? holder : undefined;
}

export interface NamedLock {
  /** Deletes the lock. */
  release(): Promise<void>;
}

const SPACE = 0x20;

/**
 * Writes the name of this process into the data directory: for the error messages of other processes, and as a lock for
 * servers that check no other. A lock counts as long as its process runs. Processes in different containers cannot find
 * that out: see {@link lockDirectory}.
 *
 * The lock is the file `LOCK`, which names the process in JSON. A process first makes a claim, a file
 * `LOCK.<boot>.<pid>.<start>`: its name alone identifies the process, so it is complete at once. Then the process looks
 * for the claims and the lock of others, and gives up if one of these still runs. When two try at the same time, the one
 * that looks later sees the other: both may give up, but never do both succeed. The winner renames its claim to `LOCK`,
 * which replaces an old lock atomically. If the disk has no room for the claim's content, it overwrites the old lock.
 *
 * @param isAlive says whether a process still runs
 * @throws DATA_DIR_LOCKED (metadata `pid`) when it does; DISK_FULL, DISK_FAILED
 */
export async function lockByName(
  fs: FileSystem,
  self: ProcessIdentity,
  isAlive: (holder: ProcessIdentity) => boolean | Promise<boolean>,
): Promise<NamedLock> {
  return await namingPlatformErrors(`write "${LOCK_NAME}"`, async () => {
    const claim = printClaim(self);
    const file = await openClaim(fs, claim, self, isAlive);
    try {
      const noRoom = await writeClaim(file, self);
      const oldClaims = await refuseIfUsed(fs, claim, isAlive);
      if (noRoom === undefined) await fs.rename(claim, LOCK_NAME);
      else if (await fs.exists(LOCK_NAME)) await overwriteLock(fs, claim, self);
      else throw noRoom;
      for (const name of oldClaims) await fs.remove(name);
    } catch (error) {
      // Otherwise the next attempt of this process would find the claim, and give up.
      await fs.remove(claim).catch(() => {});
      throw error;
    }
    return { release: () => fs.remove(LOCK_NAME) };
  });
}

/** @returns claims of processes that have ended @throws DATA_DIR_LOCKED when another one still runs */
async function refuseIfUsed(
  fs: FileSystem,
  claim: string,
  isAlive: (holder: ProcessIdentity) => boolean | Promise<boolean>,
): Promise<readonly string[]> {
  const oldClaims: string[] = [];
  for (const name of await fs.list("")) {
    const other = name === claim ? undefined : parseClaim(name);
    if (other === undefined) continue;
    if (await isAlive(other)) throw directoryLocked(other);
    oldClaims.push(name);
  }
  // After the claims: a claim that was just renamed is found here.
  const holder = await readHolder(fs);
  if (holder !== undefined && (await isAlive(holder))) throw directoryLocked(holder);
  return oldClaims;
}

/** @returns the platform's error when there was no room: the claim's name is enough */
async function writeClaim(file: File, self: ProcessIdentity): Promise<unknown> {
  try {
    await file.write([encodeHolder(self)], toPosition(0));
    // After a power cut an empty lock would name no process.
    await file.sync();
    return undefined;
  } catch (error) {
    if (!isNoSpace(error)) throw error;
    // Frees the room of a part that was written.
    await file.truncate(0);
    return error;
  } finally {
    await file.close();
  }
}

/**
 * On a full disk: overwrites the lock of a process that has ended, which needs no room. The claim stays until the lock is
 * complete, so that other processes always see one of the two.
 */
async function overwriteLock(fs: FileSystem, claim: string, self: ProcessIdentity): Promise<void> {
  const file = await fs.open(LOCK_NAME, { mode: "write" });
  try {
    const content = encodeHolder(self);
    // Spaces over the rest of the old content, so that the file is valid JSON.
    const padding = new Uint8Array(Math.max(0, (await file.size()) - content.length)).fill(SPACE);
    await file.write([content, padding], toPosition(0));
    await file.sync();
  } finally {
    await file.close();
  }
  await fs.remove(claim);
}

function encodeHolder(self: ProcessIdentity): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify(self)}\n`);
}

async function openClaim(
  fs: FileSystem,
  claim: string,
  self: ProcessIdentity,
  isAlive: (holder: ProcessIdentity) => boolean | Promise<boolean>,
) {
  try {
    return await fs.open(claim, { mode: "create-new" });
  } catch (error) {
    if (platformCode(error) !== "EEXIST") throw error;
    // Another part of this very process is about to lock the directory.
    if (await isAlive(self)) throw directoryLocked(self);
    return await fs.open(claim, { mode: "create" });
  }
}

/** @param holder the process that uses the directory, as far as it is known */
function directoryLocked({ pid, host }: Partial<ProcessIdentity>): ProglogError {
  const who = pid === undefined ? "another process" : `process ${pid}`;
  const where = host === undefined ? "" : ` (on host ${host})`;
  return new ProglogError(
    "DATA_DIR_LOCKED",
    `Cannot use the data directory: it is in use by ${who}${where}`,
    { metadata: { pid: `${pid ?? ""}` } },
  );
}

/** The process in the lock, which may have ended. Undefined without a lock, or when a power cut took its content. */
async function readHolder(fs: FileSystem): Promise<ProcessIdentity | undefined> {
  const fields = await readJson(fs, LOCK_NAME);
  if (fields === undefined || fields === "invalid") return undefined;
  const { bootId, pid, startTime, host } = fields;
  const isWhole = typeof bootId === "string" && typeof startTime === "string";
  if (!isWhole || typeof pid !== "number") return undefined;
  return { bootId, pid, startTime, ...(typeof host === "string" && { host }) };
}

function printClaim({ bootId, pid, startTime }: ProcessIdentity): string {
  return `${LOCK_NAME}.${escapeText(bootId)}.${pid}.${escapeText(startTime)}`;
}

function parseClaim(name: string): ProcessIdentity | undefined {
  const found = /^LOCK\.([\w%-]*)\.(\d+)\.([\w%-]*)$/.exec(name);
  if (found === null) return undefined;
  const [, bootId = "", pid = "", startTime = ""] = found;
  try {
    return {
      bootId: decodeURIComponent(bootId),
      pid: Number(pid),
      startTime: decodeURIComponent(startTime),
    };
  } catch {
    return undefined;
  }
}

/** Percent-encodes as in URLs, and also dots and characters that some systems do not allow in file names. */
function escapeText(text: string): string {
  const escapeOne = (char: string) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`;
  return encodeURIComponent(text).replaceAll(/[.!~*'()]/g, escapeOne);
}
