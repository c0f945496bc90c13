import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

/** In JavaScript, since the oldest Node.js runs it too. */
const PROGRAM = `
import { connect, LogError } from "proglog";
import { startServer } from "proglog/server";
import { simulate } from "proglog/testing";

const server = await startServer({ dataDir: "embedded" });
const log = connect(server.address);
const orders = await log.createQueue("orders", "billing");
await orders.append({ key: "order-1", value: { total: 3 } });
await orders.appendAll(["a", "b"]);
const refused = await orders.append("x", { ifNextOffset: 0 }).catch((error) => error);
if (!(refused instanceof LogError)) throw refused;
const stop = new AbortController();
let handled = 0;
await orders.group("billing").run(() => {
  handled += 1;
  if (handled === 3) stop.abort();
}, { signal: stop.signal });
for await (const record of orders.read()) console.log(record.text());
await log.close();
await server.close();
console.log(refused.reason, handled);

const error = await simulate({ servers: 1 }, async (simulation) => {
  const orders = await simulation.connect().createTopic("orders");
  await orders.append("a", { ifNextOffset: 1 });
}).catch((thrown) => thrown);
console.log(error instanceof LogError, error.reason);
`;

/**
 * Appends, reads and works on records with the package that is installed in `cwd`, and a server within the program.
 * @param command runs a file
 */
export async function runFirstApplication(
  cwd: string,
  [program, ...args]: readonly [string, ...string[]],
): Promise<void> {
  writeFileSync(join(cwd, "application.mjs"), PROGRAM);
  const run = promisify(execFile)(program, [...args, "application.mjs"], { cwd, timeout: 60_000 });
  const { stdout, stderr } = await run;
  assert.equal(stdout, '{"total":3}\na\nb\nOFFSET_MISMATCH 3\ntrue OFFSET_MISMATCH\n', stderr);
  rmSync(join(cwd, "embedded"), { recursive: true });
}
