// @tiers release
// @runtimes node
// @needs cargo cc
// @schedule own-process

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { checkDocumentProgram, documentProgram } from "./support/document-program.ts";
import { runBuildStep, testClients } from "./support/test-client.ts";

const SOURCE = join(import.meta.dirname, "rust");
const PROGRAM = "client-checks";
/** Where Cargo.toml has the program of the documentation. */
const DOCUMENT = "dist/clients/rust-document.rs";
const PROTOS = ["log/v1/log", "proglog/v1/log_service", "proglog/v1/topic_service"].map(
  (name) => `--path=proto/${name}.proto`,
);
/** Says of which protos the generated clients are. */
const SUM = join(SOURCE, "generated/protos.sha256");

const programOf = (name: string) => resolve("dist/clients/rust/debug", name);

/** Cargo builds what has changed, into the folder that .cargo/config.toml names. */
function build(name: string, ...flags: string[]): Promise<void> {
  const command = ["cargo", "build", "--locked", "--quiet", "--bin", name, ...flags];
  return runBuildStep(command, { cwd: SOURCE });
}

/** Builds the program, and with it tonic's generator when the protos say something else than they did to that. */
async function buildChecks(): Promise<void> {
  const flags = ["--exclude-source-info", "--as-file-descriptor-set", "--output=-"];
  const protos = execFileSync("node_modules/.bin/buf", ["build", ...flags, ...PROTOS]);
  const sum = `${createHash("sha256").update(protos).digest("hex")}\n`;
  if (existsSync(SUM) && readFileSync(SUM, "utf8") === sum) return await build(PROGRAM);
  await build(PROGRAM, "--features=generate");
  writeFileSync(SUM, sum);
  console.log(
    "Generated test/system/clients/rust/generated anew: commit it, and the next build takes half as long",
  );
}

testClients({ build: buildChecks, timeoutMs: 120_000 }, [
  { title: "tonic", command: [programOf(PROGRAM)] },
]);

test("the Rust program of the documentation works", async () => {
  await checkDocumentProgram(async (address) => {
    // The other flavour would have all libraries built once more.
    const main = '#[tokio::main(flavor = "current_thread")]';
    writeFileSync(DOCUMENT, documentProgram("rust", address).replace("#[tokio::main]", main));
    await build("document");
    return [programOf("document")];
  });
});
