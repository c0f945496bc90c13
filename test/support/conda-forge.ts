import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { IS_CI } from "./install-packages.ts";

/** A program that tests use and that a machine may not have. */
export interface Program {
  readonly name: string;
  /** Default: the name of the program. */
  readonly packageName?: string;
  /** Installed when the machine has none. */
  readonly version: string;
  /** Arguments with which it does nothing and ends well. */
  readonly check: string;
}

const folderOf = ({ name }: Program) => resolve("dist/tools", name);

/** Where a program is; undefined when there is none. */
export function findProgram(program: Program): string | undefined {
  const installed = join(folderOf(program), "bin", program.name);
  if (existsSync(installed)) return installed;
  return spawnSync(program.name, [program.check]).status === 0 ? program.name : undefined;
}

/**
 * Installs a program from conda-forge once into `dist/tools` where it is missing: within seconds, while some take
 * minutes to compile.
 *
 * @returns why there is none
 */
export function installProgram(program: Program): string | undefined {
  const { name, packageName = name, version } = program;
  if (findProgram(program) !== undefined) return undefined;
  if (spawnSync("micromamba", ["--version"]).status !== 0) {
    return `needs ${name}, or micromamba to install it`;
  }
  mkdirSync("dist/tools", { recursive: true });
  // Several test files may do this at the same time.
  const made = mkdtempSync(`${folderOf(program)}-`);
  const flags = ["--yes", "--quiet", "--prefix", made, "--channel", "conda-forge"];
  const { status, stderr } = spawnSync(
    "micromamba",
    ["create", ...flags, `${packageName}=${version}`],
    {
      encoding: "utf8",
    },
  );
  try {
    if (status === 0) renameSync(made, folderOf(program));
  } catch {
    // Another one was faster.
  }
  rmSync(made, { recursive: true, force: true });
  if (findProgram(program) !== undefined) return undefined;
  if (IS_CI) throw new Error(`Cannot install ${name} ${version}: ${stderr.slice(-2_000)}`);
  return `needs ${name}, which micromamba cannot install here`;
}
