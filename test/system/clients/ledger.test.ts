// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect, type Log, listKeys } from "proglog";
import { simulate } from "proglog/testing";
import { type Ledger, openLedger } from "../../../examples/ledger/ledger.ts";
import { ReadModel } from "../../../examples/ledger/read-model.ts";
import { Refusal } from "../../../examples/ledger/store.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { FOR_EVER_MS } from "../../support/for-ever.ts";
import { runProgram } from "./support/example-readme.ts";

// Goal: examples/ledger does what its README and the guide to event sourcing say.

const ACCOUNT = "c1/main";
const BALANCES = "SELECT key, balance FROM accounts ORDER BY key";
const DAY_MS = 86_400_000;
const NEVER = new AbortController().signal;

async function openWith(log: Log, balance: number): Promise<Ledger> {
  const ledger = await openLedger(log, 2);
  await ledger.register("register", "c1", "Annabel Lee");
  await ledger.open("open", "c1", "main");
  await ledger.deposit("first", ACCOUNT, balance);
  return ledger;
}

async function historyOf({ events }: Ledger): Promise<string[]> {
  const history: string[] = [];
  for await (const { data } of events.read({ key: ACCOUNT }))
    history.push(Object.values(data ?? { type: "deleted" }).join(" "));
  return history;
}

/** Deposits 1 so many times, without the commands' cost. */
function addDeposits({ events }: Ledger, count: number) {
  const deposit = { key: ACCOUNT, value: { type: "Deposited", amount: 1 } } as const;
  return events.appendAll(Array.from({ length: count }, () => deposit));
}

/** @returns how many of the commands were not refused */
async function countAccepted(commands: readonly Promise<unknown>[]): Promise<number> {
  const results = await Promise.allSettled(commands);
  for (const one of results)
    if (one.status === "rejected" && !(one.reason instanceof Refusal)) throw one.reason;
  return results.filter(({ status }) => status === "fulfilled").length;
}

function directoryOf(t: TestContext): string {
  const dir = makeDirectory("ledger");
  t.after(() => removeDirectory(dir));
  return dir;
}

/** Runs `work` with a real server, whose files are in `dir`. */
async function withServer(dir: string, work: (log: Log, url: string) => Promise<void>) {
  const cluster = await ClusterProcesses.start({ dir, size: 1 });
  const url = cluster.nodes[0]?.url ?? "";
  const log = connect(url, { timeoutMs: FOR_EVER_MS });
  try {
    await work(log, url);
  } finally {
    await cluster.close();
    await log.close();
  }
}

test("the ledger example prints what its README shows", async () => {
  const { printed, shown } = await runProgram("ledger");
  assert.equal(printed, shown);
});

test("one of ten concurrent commands gets the balance, and one gets the name", () =>
  simulate({ servers: 1 }, async (simulation) => {
    const ledger = await openWith(simulation.connect(), 100);
    const ten = Array.from({ length: 10 }, (_, n) => `n${n}`);
    assert.equal(await countAccepted(ten.map((id) => ledger.withdraw(id, ACCOUNT, 100))), 1);
    assert.equal(await countAccepted(ten.map((id) => ledger.register(id, id, "Ben"))), 1);
    assert.deepEqual(await historyOf(ledger), ["Opened", "Deposited 100", "Withdrawn 100"]);
  }));

test("a repeated command returns its first positions, whatever it would decide now", () =>
  simulate({ servers: 1 }, async (simulation) => {
    const ledger = await openWith(simulation.connect(), 100);
    const commands = [
      () => ledger.register("again", "c2", "Ben"),
      () => ledger.bill("bill", ACCOUNT, "rent", 30),
      () => ledger.pay("pay", ACCOUNT, "rent"),
      () => ledger.deposit("deposit", ACCOUNT, 200),
      () => ledger.withdraw("withdraw", ACCOUNT, 270),
    ];
    const first = [];
    for (const command of commands) first.push(await command());
    // The next command saves a snapshot, after which the first executions are no longer loaded.
    await addDeposits(ledger, 100);
    await ledger.withdraw("other", ACCOUNT, 100);
    const history = await historyOf(ledger);
    for (const [at, command] of commands.entries()) assert.deepEqual(await command(), first[at]);
    assert.deepEqual(await historyOf(ledger), history);
  }));

test("a snapshot replaces the events before it", () =>
  simulate({ servers: 1 }, async (simulation) => {
    const log = simulation.connect();
    const ledger = await openWith(log, 100);
    await addDeposits(ledger, 100);
    const [position] = await ledger.withdraw("one", ACCOUNT, 50);
    const [snapshot] = await log.topic("snapshots").latest([ACCOUNT]);
    const nextOffset = position?.offset;
    assert.deepEqual(snapshot?.json(), { state: { balance: 200, unpaid: [] }, nextOffset });
    await assert.rejects(ledger.withdraw("two", ACCOUNT, 151), /has only 150/);

    const value = { state: { balance: 57, unpaid: [] }, nextOffset };
    await log.topic("snapshots").append({ key: ACCOUNT, value });
    await assert.rejects(ledger.withdraw("three", ACCOUNT, 151), /has only 7/);
  }));

test("a payment cancels the reminder of its invoice, and no other", () =>
  simulate({ servers: 1 }, async (simulation) => {
    const log = simulation.connect();
    const ledger = await openWith(log, 100);
    await ledger.bill("bill-1", ACCOUNT, "rent", 30);
    await ledger.bill("bill-2", ACCOUNT, "power", 20);
    await ledger.pay("pay", ACCOUNT, "rent");
    void ledger.runReminders();
    const delivered: string[] = [];
    const observed = await log.createQueue("reminders", "observer", {
      afterDeadLetter: "continue",
    });
    void observed.group("observer").run((record) => {
      if (!record.isDeletion) delivered.push(record.json<{ invoice: string }>().invoice);
    });

    await simulation.sleep(3 * DAY_MS - 60_000);
    assert.equal((await historyOf(ledger)).at(-1), "Paid rent");
    await simulation.sleep(120_000);
    assert.deepEqual((await historyOf(ledger)).slice(-2), ["Paid rent", "Reminded power"]);
    assert.deepEqual(delivered, ["power"]);
  }));

test("users read their own writes while the read model is rebuilt, and after its restart", async (t) => {
  const dir = directoryOf(t);
  await withServer(dir, async (log) => {
    const ledger = await openWith(log, 1);
    await addDeposits(ledger, 2_999);
    let model = new ReadModel(ledger.events, join(dir, "model"));
    let balance = 3_000;
    const depositAndRead = async () => {
      balance += 1;
      const positions = await ledger.deposit(`to-${balance}`, ACCOUNT, 1);
      assert.deepEqual(await model.query(BALANCES, positions, NEVER), [{ key: ACCOUNT, balance }]);
    };
    await depositAndRead();

    await model.query("INSERT INTO customers VALUES ('damage', '')");
    let isRebuilt = false;
    const rebuilding = model.rebuild().finally(() => {
      isRebuilt = true;
    });
    while (!isRebuilt) await depositAndRead();
    await rebuilding;
    assert.deepEqual(await model.query("SELECT key FROM customers"), [{ key: "c1/" }]);

    await model.close();
    model = new ReadModel(ledger.events, join(dir, "model"));
    await depositAndRead();
    await model.close();
  });
});

test("a deleted customer is in no file, and the name is free", async (t) => {
  const dir = directoryOf(t);
  const search = async (text: string) => {
    const entries = readdirSync(dir, { recursive: true, withFileTypes: true });
    const paths = entries
      .filter((one) => one.isFile())
      .map((one) => join(one.parentPath, one.name));
    return paths.filter((path) => readFileSync(path).includes(text));
  };
  // The server may rename a file during a search.
  const filesWith = (text: string) =>
    eventually("a complete search", () => search(text).catch((error: Error) => error));
  await withServer(dir, async (log) => {
    const ledger = await openWith(log, 7_654_221);
    const model = new ReadModel(ledger.events, join(dir, "model"));
    const other = await ledger.register("other", "c10", "Ben");
    await addDeposits(ledger, 100);
    await ledger.bill("bill", ACCOUNT, "rent", 30);
    await assert.rejects(ledger.deleteCustomer("early", "c1"), /is not empty/);
    await ledger.withdraw("all", ACCOUNT, 7_654_321);
    const traces = ["Annabel Lee", '"balance":7654321', '"invoice":"rent"'];
    for (const text of traces) assert.notDeepEqual(await filesWith(text), []);

    const positions = await ledger.deleteCustomer("delete", "c1");
    const names = await model.query("SELECT name FROM customers", [...other, ...positions], NEVER);
    assert.deepEqual([names, await model.query(BALANCES)], [[{ name: "Ben" }], []]);
    await model.close();
    for (const text of traces) assert.deepEqual(await filesWith(text), []);
    const claims = [];
    for await (const claim of await listKeys(log.topic("names"))) claims.push(claim.json());
    assert.deepEqual(claims, ["c10"]);

    await assert.rejects(ledger.deposit("late", ACCOUNT, 1), /no account/);
    await ledger.deleteCustomer("delete", "c1");
    await ledger.register("new", "c3", "Annabel Lee");
  });
});

test("loading, deciding and appending takes two calls, and one more for a snapshot", async (t) => {
  await withServer(directoryOf(t), async (log, url) => {
    const ledger = await openWith(log, 100);
    await addDeposits(ledger, 1_000);
    /** The server counts a call when it has ended, which may be after the client has its result. */
    const countCalls = () =>
      eventually("all calls to end", async () => {
        const metrics = await (await fetch(`${url}/metrics`)).text();
        if (/^proglog_rpc_calls_active\S* [1-9]/m.test(metrics)) return undefined;
        const counts = metrics.matchAll(/^rpc_server_call_duration_seconds_count(\S+) (\d+)/gm);
        return new Map([...counts].map(([, labels = "", count]) => [labels, Number(count)]));
      });
    const callsOf = async (work: () => Promise<unknown>) => {
      const before = await countCalls();
      await work();
      return [...(await countCalls())]
        .flatMap(([labels, count]) => Array(count - (before.get(labels) ?? 0)).fill(labels))
        .map((labels) => /Service\/(\w+)/.exec(labels)?.[1])
        .sort();
    };
    const command = () =>
      log.transaction(async (transaction) => {
        const { length } = await transaction.read(ledger.events, { key: ACCOUNT });
        const value = { type: "Deposited", amount: 1 } as const;
        transaction.append(ledger.events, { key: ACCOUNT, value }, { id: `after-${length}` });
      });
    assert.deepEqual(await callsOf(command), ["Commit", "ConsumeStream"]);
    assert.deepEqual(await callsOf(() => ledger.withdraw("one", ACCOUNT, 1)), [
      "Commit",
      "ConsumeStream",
      "GetLatest",
    ]);
  });
});
