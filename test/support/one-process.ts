/**
 * Runs test files one after the other in this process, since to start one and to load the sources takes longer than
 * most files: `node --import=./test/support/node-test-hooks.ts test/support/one-process.ts FILES…`. Each file is loaded
 * when its turn comes; its hooks are for its own tests, and what it changes of the environment is taken back.
 */
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { after, describe } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { forgetTestCore } from "./raft-core.ts";

const require = createRequire(import.meta.url);

/** What a file has to close before the next one begins: servers and child processes. */
const TO_CLOSE = /^(?:TCPServerWrap|PipeServerWrap|ProcessWrap|UDPWrap)$/;
const CLOSED_WITHIN_MS = 20_000;

// As under `bun test`, so that servers poison the buffers that they release.
process.env["NODE_ENV"] = "test";

for (const file of process.argv.slice(2)) {
  // Whoever stops a run that hangs finds here which file it was.
  process.stdout.write(`\n${file}:\n`);
  const environment = { ...process.env };
  await describe(file, () => {
    require(resolve(file));
    after(allIsClosed);
  });
  restore(environment);
  forgetTestCore();
}
setTimeout(() => {
  const open = process.getActiveResourcesInfo().join(", ");
  process.stderr.write(`The process does not end after its tests, since this is open: ${open}\n`);
  process.exit(1);
}, CLOSED_WITHIN_MS).unref();

async function allIsClosed(): Promise<void> {
  const open = () => process.getActiveResourcesInfo().filter((name) => TO_CLOSE.test(name));
  const endMs = performance.now() + CLOSED_WITHIN_MS;
  while (open().length > 0) {
    if (performance.now() > endMs) throw new Error(`The file leaves open: ${open().join(", ")}`);
    await sleep(10);
  }
}

function restore(environment: NodeJS.ProcessEnv): void {
  for (const name of Object.keys(process.env)) {
    if (!(name in environment)) delete process.env[name];
  }
  Object.assign(process.env, environment);
}
