// @tiers release
// @runtimes node
// @needs cargo cc
// @schedule own-process

import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { test } from "node:test";
import { checkDocumentProgram, documentProgram } from "./support/document-program.ts";
import { buildRust, RUST_CHECKS, updateRustClient } from "./support/rust-build.ts";
import { testClients } from "./support/test-client.ts";

/** Where Cargo.toml has the program of the documentation. */
const DOCUMENT = "dist/clients/rust-document.rs";

const programOf = (name: string) => resolve("dist/clients/rust/debug", name);

async function buildChecks(): Promise<void> {
  if (await updateRustClient()) {
    console.log("test/system/clients/rust/generated was outdated. Commit the new files.");
  } else await buildRust(RUST_CHECKS);
}

testClients({ build: buildChecks, timeoutMs: 120_000 }, [
  { title: "tonic", command: [programOf(RUST_CHECKS)] },
]);

test("the Rust program of the documentation works", async () => {
  await checkDocumentProgram(async (address) => {
    // The other flavour would have all libraries built once more.
    const main = '#[tokio::main(flavor = "current_thread")]';
    writeFileSync(DOCUMENT, documentProgram("rust", address).replace("#[tokio::main]", main));
    await buildRust("document");
    return [programOf("document")];
  });
});
