/** Runs the ledger on a server of its own. README.md explains the output. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "proglog";
import { startServer } from "proglog/server";
import { openLedger } from "./ledger.ts";
import { ReadModel } from "./read-model.ts";
import type { Position } from "./store.ts";

const dir = mkdtempSync(join(tmpdir(), "proglog-ledger-"));
const server = await startServer({ dataDir: join(dir, "data") });
const log = connect(server.address, { token: server.adminToken });
const ledger = await openLedger(log);
const model = new ReadModel(ledger.events, join(dir, "ledger.sqlite"));
const reminding = ledger.runReminders();

async function show(what: string, after: readonly Position[]): Promise<void> {
  const rows = await model.query("SELECT key, balance FROM accounts ORDER BY key", after);
  console.log(`${what}: ${JSON.stringify(rows)}`);
}

await ledger.register("register-1", "c1", "Ann");
await ledger.register("register-2", "c2", "ann").catch((error) => console.log(error.message));

await ledger.open("open-1", "c1", "main");
await ledger.deposit("deposit-1", "c1/main", 100);
await show("After a repeated deposit", await ledger.deposit("deposit-1", "c1/main", 100));

const withdrawals = await Promise.allSettled(
  Array.from({ length: 10 }, (_, n) => ledger.withdraw(`withdraw-${n}`, "c1/main", 60)),
);
const accepted = withdrawals.flatMap((one) => (one.status === "fulfilled" ? one.value : []));
await show(`After ${accepted.length} of 10 withdrawals`, accepted);

await ledger.bill("bill-1", "c1/main", "rent", 40);
const rebuilding = model.rebuild();
await show("After a payment during a rebuild", await ledger.pay("pay-1", "c1/main", "rent"));
await rebuilding;

await show("After the deletion", await ledger.deleteCustomer("delete-1", "c1"));

await model.close();
await Promise.all([log.close(), reminding]);
await server.close();
rmSync(dir, { recursive: true });
