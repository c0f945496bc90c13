/** Lets the test processes of one checkout share what they download and build. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { isFileLocked, lockFile } from "../../../../src/platform/file-lock.ts";
import { eventually } from "../../../support/eventually.ts";

const WAIT_MS_MAX = 20 * 60_000;

/** Maven does not protect its local repository from concurrent downloads, so it must run with this lock. */
export const MAVEN_LOCK = resolve("dist/clients/maven.lock");

/** Runs `work` while no other caller has the lock file. The system releases the lock of a process that is killed. */
export async function withLock<T>(path: string, work: () => Promise<T>): Promise<T> {
  mkdirSync(dirname(path), { recursive: true });
  // Opening and closing an existing file would release a lock that this process has on it.
  if (!existsSync(path)) writeFileSync(path, "");
  const acquire = async () => {
    // `lockFile` blocks the event loop for a moment if the lock is taken.
    const lock = (await isFileLocked(path)) ? "taken" : await lockFile(path);
    if (lock === "unsupported") throw new Error(`The file system cannot lock ${path}.`);
    return lock !== "taken" && lock;
  };
  const lock = await eventually(`the lock ${path}`, acquire, { deadlineMs: WAIT_MS_MAX });
  try {
    return await work();
  } finally {
    lock.release();
  }
}

/**
 * Empties `dir` and lets `install` fill it, unless an earlier call has completed it with the same `stamp`. All users of a
 * directory must pass the same stamp, because a different one replaces the files.
 * @returns `dir`
 */
export function installOnce(
  dir: string,
  stamp: string,
  install: (dir: string) => Promise<void>,
): Promise<string> {
  const stampFile = join(dir, "installed");
  return withLock(`${dir}.lock`, async () => {
    if (existsSync(stampFile) && readFileSync(stampFile, "utf8") === stamp) return dir;
    rmSync(dir, { recursive: true, force: true });
    mkdirSync(dir);
    await install(dir);
    writeFileSync(stampFile, stamp);
    return dir;
  });
}
