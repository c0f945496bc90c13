import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { extractRevision } from "../released/extract.ts";

const DIRECTORY = resolve("dist/released");
const BUILD_SCRIPT = "scripts/build/executable.ts";

/**
 * The executable of a released revision, built from the history with the packages of this checkout, once.
 * @returns its path
 */
export function releasedExecutable(revision: string): string {
  const path = join(DIRECTORY, `proglog-${revision}`);
  if (existsSync(path)) return path;
  mkdirSync(DIRECTORY, { recursive: true });
  const source = mkdtempSync(join(DIRECTORY, `${revision}-`));
  try {
    extractRevision(revision, source);
    symlinkSync(resolve("node_modules"), join(source, "node_modules"));
    execFileSync("node", [BUILD_SCRIPT], {
      cwd: source,
      stdio: ["ignore", "ignore", "inherit"],
      // It would take the revision of this checkout for its own.
      env: { ...process.env, GIT_CEILING_DIRECTORIES: DIRECTORY },
    });
    renameSync(join(source, "dist/proglog"), path);
  } finally {
    rmSync(source, { recursive: true, force: true });
  }
  return path;
}
