/** Runs every generator whose input is in this repository, and names those that it skips because a program is missing. */
import { spawnSync } from "node:child_process";
import { findMissing, TEST_PATH } from "../test/programs.ts";
import { GENERATORS } from "./generators.ts";

const env = { ...process.env, PATH: TEST_PATH };
for (const [name, [command, , ...needs]] of Object.entries(GENERATORS)) {
  const missing = findMissing(needs);
  if (missing.length > 0) {
    process.stdout.write(`Skipped ${name}, because this machine lacks ${missing.join(" and ")}\n`);
    continue;
  }
  process.stdout.write(`Generating ${name}\n`);
  const [, ...args] = command.split(" ");
  if (spawnSync(process.execPath, args, { stdio: "inherit", env }).status !== 0) {
    process.stderr.write(`The generator ${name} has failed, so the later ones did not run.\n`);
    process.exit(1);
  }
}
