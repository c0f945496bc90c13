// @tiers release
// @runtimes bun
// @needs postgres pgbouncer

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import pg from "pg";
import { eventually, succeeds } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import type { Postgres } from "../support/postgres.ts";
import { withServers } from "./setup.ts";

const setUp = withServers();

/** PgBouncer refuses start-up options, unless it is told to drop them. */
const OPTIONS = ["", "ignore_startup_parameters = options"];

async function startPooler(t: TestContext, postgres: Postgres, ...settings: string[]) {
  const port = await freePort();
  const lines = [
    ...["[databases]", `postgres = host=127.0.0.1 port=${postgres.port} user=postgres`],
    ...["[pgbouncer]", "listen_addr = 127.0.0.1", `listen_port = ${port}`],
    ...["unix_socket_dir =", "auth_type = any", ...settings],
  ];
  const user = process.getuid?.() === 0 ? ["--user", "nobody"] : [];
  const file = postgres.writeFile(`pgbouncer-${port}.ini`, lines.join("\n"));
  const child = spawn("pgbouncer", [...user, file], { stdio: "ignore" });
  t.after(() => child.kill("SIGKILL") && once(child, "close"));
  const url = `postgres://postgres@127.0.0.1:${port}/postgres`;
  async function query(sql: string) {
    const client = new pg.Client({ connectionString: url });
    await client.connect();
    return (await client.query(sql).finally(() => client.end())).rows;
  }
  await eventually(
    "PgBouncer",
    succeeds(() => query("SELECT")),
  );
  return { url, query };
}

test("relays work through a pooler in session mode, with the options of their URL", async (t) => {
  const { postgres, start, sql, insert, untilRows, values } = await setUp(t);
  await sql(
    "CREATE SCHEMA shop; ALTER TABLE proglog_outbox SET SCHEMA shop; CREATE VIEW proglog_outbox AS TABLE shop.proglog_outbox",
  );
  for (const options of OPTIONS) {
    const { url, query } = await startPooler(t, postgres, "pool_mode = session", options);
    const first = start([`${url}?schema=shop`]);
    await first.says(/Relaying/);
    const second = start([url], { PGOPTIONS: "-c search_path=shop -c client_encoding=LATIN1" });
    await second.says(/Standing by/);
    first.child.kill("SIGKILL");
    await insert("'a'", "'é'");
    await untilRows(0);
    await second.stop();
    assert.deepEqual(await query("SHOW enable_sort"), [{ enable_sort: "on" }]);
  }
  const utf8 = Buffer.from("é").toString("latin1");
  assert.deepEqual(await values(), [utf8, utf8]);
  await sql("DROP SCHEMA shop CASCADE");
});

test("a pooler in transaction mode is refused before the relay has changed a connection", async (t) => {
  const { postgres, server } = await setUp(t);
  for (const more of [...OPTIONS, "server_round_robin = 1"]) {
    const { url, query } = await startPooler(t, postgres, "pool_mode = transaction", more);
    await Promise.all([query("SELECT pg_sleep(0.2)"), query("SELECT pg_sleep(0.2)")]);
    const { code, stderr } = await server.run(["relay", `${url}?pgbouncer=true`]);
    assert.match(stderr, /the pooler is in transaction mode/);
    assert.equal(code, 1);
    assert.deepEqual(await query("SHOW enable_sort"), [{ enable_sort: "on" }]);
  }
});
