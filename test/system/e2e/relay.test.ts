// @tiers ci release
// @runtimes node
// @needs postgres
// @schedule real-timers

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { after, before, test } from "node:test";
import { partitionOfKey } from "../../../src/base/partitions.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  runCommand,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { Postgres } from "../../support/postgres.ts";
import { isAtLeast } from "../../support/tier.ts";

const ORDERS = isAtLeast("release") ? 100_000 : 3_000;
const CONNECTIONS = 20;

let postgres: Postgres;
let cluster: ClusterProcesses;
/** By the name that they give to PostgreSQL. */
const relays: ChildProcess[] = [];

const serverFlags = () => ["--server", cluster.nodes.map(({ address }) => address).join()];

async function run(line: string): Promise<string> {
  const { code, stdout, stderr } = await runCommand([...line.split(" "), ...serverFlags()]);
  assert.equal(code, 0, stderr);
  return stdout.toString().trim();
}

function startRelay(): void {
  const args = ["relay", `${postgres.url()}?application_name=${relays.length}`, ...serverFlags()];
  relays.push(spawn(EXECUTABLE, args, { stdio: ["ignore", "ignore", "inherit"] }));
}

async function killActiveRelay(): Promise<void> {
  const active = await eventually("an active relay", async () => {
    const [row] = await postgres.query(`SELECT application_name AS name
      FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE locktype = 'advisory'`);
    return relays[row?.["name"]];
  });
  active.kill("SIGKILL");
  startRelay();
}

function untilRows(is: number, where = "true"): Promise<number> {
  const sql = `SELECT count(*)::int FROM proglog_outbox WHERE ${where}`;
  return eventually("the outbox", async () => (await postgres.query(sql))[0]?.["count"], { is });
}

/** The numbers of each key, in their order. */
function byKey(numbers: readonly number[]) {
  return Object.groupBy(numbers, (number) => number % CONNECTIONS);
}

const consume = async (topic: string) => (await run(`consume ${topic}`)).split("\n").map(Number);

before(async () => {
  postgres = await Postgres.start();
  cluster = await ClusterProcesses.start({ dir: makeDirectory("relay"), hasPings: false });
  await postgres.query(await run("relay --print-sql"));
  startRelay();
  startRelay();
});

after(async () => {
  for (const relay of relays) relay.kill("SIGKILL");
  await postgres.close();
  await cluster.close();
  removeDirectory(cluster.dir);
});

test("each committed order is in the queue once, while the relay, PostgreSQL and the leader are killed", async (t) => {
  await run("queue create orders mailer --after-dead-letter continue");
  await postgres.query("CREATE TABLE orders (id int PRIMARY KEY)");
  const killLeader = async () => {
    const leader = await cluster.leaderOf("orders");
    await leader.kill();
    await cluster.restart(leader);
  };
  const round = [killActiveRelay, () => postgres.restart(), killLeader];
  const faults = isAtLeast("release") ? [...round, ...round, ...round] : round;
  const connect = () =>
    eventually("PostgreSQL", () => postgres.connect().catch((error: Error) => error));
  const write = async (from: number, to: number) => {
    let client = await connect();
    for (let id = from; id < to;) {
      // The transaction can be repeated if the response to its commit is lost.
      const sql = `BEGIN;
        WITH placed AS (INSERT INTO orders VALUES (${id}) ON CONFLICT DO NOTHING RETURNING id)
        INSERT INTO proglog_outbox (topic, key, value)
          SELECT 'orders', id % ${CONNECTIONS}, id FROM placed;
        ${Math.floor(id / CONNECTIONS) % 10 === id % 10 ? "ROLLBACK" : "COMMIT"}`;
      try {
        await client.query(sql);
        id += CONNECTIONS;
      } catch {
        await client.end();
        client = await connect();
      }
    }
    await client.end();
  };
  const share = Math.ceil(ORDERS / faults.length);
  for (const [at, fault] of faults.entries()) {
    const [from, to] = [at * share, Math.min((at + 1) * share, ORDERS)];
    const writers = Array.from({ length: CONNECTIONS }, (_, one) => write(from + one, to));
    const { topics } = (await cluster.leaderOf("orders")).calls;
    await eventually("the relay to be busy", async () => {
      const { status } = await topics.getTopic({ topic: "orders" });
      return Number(status?.nextOffset) > 0.9 * from + share / 10;
    });
    await Promise.all([fault(), ...writers]);
    await untilRows(0);
  }
  const committed = await postgres.query("SELECT id FROM orders ORDER BY id");
  assert.equal(committed.length, 0.9 * ORDERS);
  assert.deepEqual(byKey(await consume("orders")), byKey(committed.map(({ id }) => id)));
  assert.ok(relays.every(({ exitCode }) => exitCode === null));
  t.diagnostic(`${committed.length} orders through ${faults.length} faults`);
});

test("an unavailable partition holds back only its keys, also after another relay takes over", async () => {
  await cluster.whenSettled();
  await run("topic create events --partitions 3 --replication-factor 1");
  const leaders = await Promise.all([0, 1, 2].map((at) => cluster.leaderOf(`events~${at}`)));
  const lost = leaders[0] ?? assert.fail();
  const all = Array.from({ length: 14_000 }, (_, at) => at);
  const isLost = (number: number) =>
    leaders[partitionOfKey(Buffer.from(`${number % CONNECTIONS}`), 3) ?? 0] === lost;
  const insert = (from: number, to: number) =>
    postgres.query(`INSERT INTO proglog_outbox (topic, key, value)
      SELECT 'events', n % ${CONNECTIONS}, n FROM generate_series(${from}, ${to - 1}) n`);
  assert.ok(!all.every(isLost));
  await lost.kill();
  await insert(0, 12_000);
  await untilRows(all.slice(0, 12_000).filter(isLost).length);
  await killActiveRelay();
  await insert(12_000, all.length);
  await untilRows(all.filter(isLost).length);
  await cluster.restart(lost);
  await untilRows(0);
  assert.deepEqual(byKey(await consume("events")), byKey(all));
});
