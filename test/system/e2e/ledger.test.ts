// @tiers ci
// @runtimes node
// @schedule real-timers

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, type Log, LogError } from "proglog";
import { createAdmin } from "proglog/admin";
import { openLedger } from "../../../examples/ledger/ledger.ts";
import { ReadModel } from "../../../examples/ledger/read-model.ts";
import { type Position, Refusal } from "../../../examples/ledger/store.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { makeRandom } from "../../support/prng.ts";
import { beginSplit, whenSplit } from "../clients/support/splits.ts";

// Goal: on three servers under kill -9, concurrent commands never overdraw an account, each is stored once, and the read model
// equals the log. Method: the clients of examples/ledger move large shares of a few balances. In each round, the leader of a
// partition is killed while commands are in flight, just after the events and the snapshots have begun to split. A round has a
// fixed number of commands, so a slow machine adds no work.

/** At the start, and after each round. */
const PARTITIONS = [1, 2, 8];
const ACCOUNTS = ["c1/a", "c1/b", "c1/c", "c1/d"];
const SPLIT_TOPICS = ["events", "snapshots"];
const CLIENTS = 4;
/** Of each client in each round. */
const COMMANDS = 12;
const NEVER = new AbortController().signal;

test("concurrent commands never overdraw an account under kill -9, and the read model equals the log", async (t) => {
  const dir = makeDirectory("ledger-kill");
  const cluster = await ClusterProcesses.start({ dir });
  const urls = cluster.nodes.map(({ url }) => url);
  const logs = Array.from({ length: CLIENTS }, () => connect(urls, { timeoutMs: 120_000 }));
  let model: ReadModel | undefined;
  t.after(async () => {
    await model?.close();
    await Promise.all(logs.map((log) => log.close()));
    await cluster.close();
    removeDirectory(dir);
  });
  const ledgers = [];
  for (const log of logs) ledgers.push(await openLedger(log, PARTITIONS[0]));
  const [first] = ledgers;
  assert.ok(first);
  model = new ReadModel(first.events, join(dir, "model"));

  /** The positions that each accepted command has returned. */
  const accepted = new Map<string, Position[]>();
  let refusals = 0;
  /** Repeats a command until its outcome is known, as a web client would. */
  async function send(id: string, command: (id: string) => Promise<Position[]>): Promise<void> {
    for (;;) {
      try {
        accepted.set(id, await command(id));
        return;
      } catch (error) {
        if (error instanceof LogError && (error.mayBeDone || error.isRetryable)) continue;
        if (!(error instanceof Refusal)) throw error;
        refusals += 1;
        return;
      }
    }
  }

  const admin = createAdmin(logs[0] as Log);

  await send("register", (id) => first.register(id, "c1", "Ann"));
  for (const [at, key] of ACCOUNTS.entries()) {
    await send(`open-${at}`, (id) => first.open(id, "c1", key.slice(3)));
    // The first commands on each account save a snapshot.
    const deposit = { key, value: { type: "Deposited", amount: 1 } } as const;
    await first.events.appendAll(Array.from({ length: 100 }, () => deposit));
  }
  await cluster.whenSettled();

  for (const [round, total] of PARTITIONS.slice(1).entries()) {
    const victim = await cluster.leaderOf(round === 0 ? "events" : `events~${round}`);
    let [started, killed] = [0, Promise.resolve(0)];
    const clients = ledgers.map(async (ledger, client) => {
      const random = makeRandom(1 + round * CLIENTS + client);
      const below = (count: number) => Math.floor(random() * count);
      for (let n = 0; n < COMMANDS; n += 1) {
        const [at, amount] = [below(ACCOUNTS.length), 40 + below(20)];
        const [from = "", to = ""] = [at, at + 1].map((one) => ACCOUNTS[one % ACCOUNTS.length]);
        started += 1;
        if (started === COMMANDS) {
          await Promise.all(SPLIT_TOPICS.map((topic) => beginSplit(admin, topic, total)));
          killed = victim.kill();
        }
        await send(`${round}-${client}-${n}`, (id) => {
          if (n % 4 === 0) return ledger.withdraw(id, from, amount);
          if (n % 4 === 3) return ledger.deposit(id, from, 20);
          return ledger.transfer(id, from, to, amount);
        });
      }
    });
    await Promise.all([...clients, model.rebuild()]);
    await killed;
    await cluster.restart(victim);
    await cluster.whenSettled();
    for (const topic of SPLIT_TOPICS) await whenSplit(admin, topic, total);
  }

  const balances = new Map(ACCOUNTS.map((key) => [key, 0]));
  const stored = new Map<string, Position[]>();
  const all: Position[] = [];
  for await (const { key, id, data, partition, offset } of first.events.read()) {
    all.push({ partition, offset });
    const command = id?.split("/")[0];
    if (command) stored.set(command, [...(stored.get(command) ?? []), { partition, offset }]);
    if (data?.type !== "Deposited" && data?.type !== "Withdrawn") continue;
    const account = new TextDecoder().decode(key);
    const change = data.type === "Deposited" ? data.amount : -data.amount;
    const balance = (balances.get(account) ?? 0) + change;
    assert.ok(balance >= 0, `Command ${id} has overdrawn ${account}`);
    balances.set(account, balance);
  }
  assert.deepEqual(new Set(stored.keys()), new Set(accepted.keys()));
  for (const [id, positions] of accepted) {
    const events = stored.get(id) ?? [];
    assert.equal(events.length, positions.length, id);
    // An event keeps its offset, but may have moved to a descendant of its partition.
    for (const { partition = 0, offset } of positions) {
      const isSame = (one: Position) =>
        one.offset === offset &&
        PARTITIONS.some((count) => (one.partition ?? 0) % count === partition);
      assert.ok(events.some(isSame), `Command ${id} has no event at ${partition}-${offset}`);
    }
  }
  assert.deepEqual(
    await model.query("SELECT key, balance FROM accounts ORDER BY key", all, NEVER),
    [...balances].map(([key, balance]) => ({ key, balance })),
  );
  t.diagnostic(`${accepted.size} commands were accepted, and ${refusals} refused`);
  // The withdrawals exceed all deposits together.
  assert.ok(refusals > 0);
});
