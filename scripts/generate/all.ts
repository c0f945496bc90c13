/** Runs every generator whose input is in this repository, and names those that it skips because a program is missing. */
import { spawnSync } from "node:child_process";
import { findMissing, type ProgramName, TEST_PATH } from "../test/programs.ts";

/** The first one writes src/gen, which others import. */
const GENERATORS: readonly (readonly [output: string, script: string, ...needs: ProgramName[]])[] =
  [
    ["src/gen, npm/gen and the retry tables", "scripts/generate/main.ts"],
    ["the OpenAPI description", "scripts/generate/openapi.ts", "go"],
    ["the messages of the Go library", "scripts/generate/go.ts", "go"],
    ["the messages of the Python library", "scripts/generate/python.ts", "python"],
    ["the reference and the dashboard", "scripts/docs/main.ts"],
    ["the Rust client of the tests", "scripts/generate/rust.ts", "cargo", "cc"],
  ];

const env = { ...process.env, PATH: TEST_PATH };
for (const [output, script, ...needs] of GENERATORS) {
  const missing = findMissing(needs);
  if (missing.length > 0) {
    process.stdout.write(
      `Skipped ${output}, because this machine lacks ${missing.join(" and ")}\n`,
    );
    continue;
  }
  process.stdout.write(`Generating ${output}\n`);
  if (spawnSync(process.execPath, [script], { stdio: "inherit", env }).status !== 0) {
    process.stderr.write(`${script} has failed, so the later generators did not run.\n`);
    process.exit(1);
  }
}
