// A generator uses this file, so it must not import the test harness, which needs the built executable.
import { execFile, execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

export const RUST_CHECKS = "client-checks";

const SOURCE = join(import.meta.dirname, "../rust");
const PROTOS = ["log/v1/log", "proglog/v1/log_service", "proglog/v1/topic_service"].map(
  (name) => `--path=proto/${name}.proto`,
);
/** The checksum of the protos from which the committed client was generated. */
const SUM = join(SOURCE, "generated/protos.sha256");

/** Cargo builds what has changed, into the directory that .cargo/config.toml names. */
export async function buildRust(name: string, ...flags: string[]): Promise<void> {
  const args = ["build", "--locked", "--quiet", "--bin", name, ...flags];
  await promisify(execFile)("cargo", args, { cwd: SOURCE });
}

/**
 * If the protos have changed, builds {@link RUST_CHECKS} with tonic's generator, which rewrites the committed client.
 * @returns whether it did
 */
export async function updateRustClient(): Promise<boolean> {
  const flags = ["--exclude-source-info", "--as-file-descriptor-set", "--output=-"];
  const protos = execFileSync("node_modules/.bin/buf", ["build", ...flags, ...PROTOS]);
  const sum = `${createHash("sha256").update(protos).digest("hex")}\n`;
  if (existsSync(SUM) && readFileSync(SUM, "utf8") === sum) return false;
  await buildRust(RUST_CHECKS, "--features=generate");
  writeFileSync(SUM, sum);
  return true;
}
