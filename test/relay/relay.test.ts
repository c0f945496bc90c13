// @tiers ci
// @runtimes bun
// @needs postgres
// @schedule real-timers

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { readDatabaseAddress } from "../../src/relay/database-address.ts";
import { FIRST_POSITION, Outbox } from "../../src/relay/outbox.ts";
import { Session } from "../../src/relay/session.ts";
import { PROGLOG } from "../support/child-process/cli.ts";
import { eventually, succeeds } from "../support/eventually.ts";
import { startRelay as startProxy } from "../support/held-relay.ts";
import { recipe } from "../support/recipe.ts";
import { withServers } from "./setup.ts";

const setUp = withServers();
const numbers = (count: number) => Array.from({ length: count }, (_, at) => `${at + 1}`);

test("the guide's commands enqueue a job", async (t) => {
  const { postgres, server, dir, sql, untilRows, run } = await setUp(t);
  await sql("DROP TABLE proglog_outbox; CREATE TABLE orders (id int, item text)");
  const script = `#!/bin/sh\nexec "${PROGLOG.join('" "')}" "$@"\n`;
  writeFileSync(`${postgres.dir}/proglog`, script, { mode: 0o700 });
  const env = {
    PATH: `${postgres.dir}:${process.env["PATH"]}`,
    DATABASE_URL: postgres.url(),
    PROGLOG_SERVER: server.address,
    PROGLOG_DATA_DIR: dir,
  };
  const shell = spawn("sh", ["-ec", recipe("guides/postgresql", "start")], { env });
  t.after(() => shell.kill("SIGKILL"));
  await eventually(
    "the table",
    succeeds(() => sql(recipe("guides/postgresql", "enqueue"))),
  );
  await untilRows(0);
  assert.equal(await run("consume orders --group mailer"), '{"id": 17}');
  shell.kill("SIGTERM");
  assert.deepEqual(await once(shell, "exit"), [0, null]);
});

test("a row that commits after later ones is appended, and one that is rolled back is not", async (t) => {
  const { postgres, start, insert, insertSql, untilRows, values } = await setUp(t);
  start();
  const slow = await postgres.connect();
  await slow.query(`BEGIN; ${insertSql("'a'", "'never'")}; ROLLBACK`);
  await slow.query(`BEGIN; ${insertSql("'a'", "'late'")}`);
  // The end of a burst must not wait for further rows.
  await insert("'a'", "n", 2_001);
  await untilRows(0);
  await slow.query("COMMIT");
  await slow.end();
  await untilRows(0);
  assert.deepEqual(await values(), [...numbers(2_001), "late"]);
});

test("keys, values, headers and times arrive unchanged", async (t) => {
  const { start, sql, insert, topic, untilRows, run, values } = await setUp(t);
  const due = new Date(Date.now() + 86_400_000);
  await run(`group create ${topic} workers`);
  start();
  await sql(`INSERT INTO proglog_outbox (topic, key, value, headers, not_before) VALUES
    ('${topic}', 'a', 'later', '{"trace": "x y", "proglog-id": "1"}', '${due.toISOString().replace("Z", "001Z")}'),
    ('${topic}', 'b', '{"n":  9007199254740993}', 'null', '-infinity'),
    ('${topic}', 'c', 'past', NULL, '2001-09-09')`);
  await untilRows(0);
  const jobs = await run(`consume ${topic} --group workers`);
  assert.deepEqual(jobs.split("\n").sort(), ["past", '{"n":  9007199254740993}']);
  const printed = await run(`consume ${topic} --format %k:%h\\n`);
  assert.match(printed, /^a:trace=x y,.*proglog-id=[\da-f-]{36}/);
  assert.match(printed, new RegExp(`^a:.*proglog-not-before=${due.getTime()}001`));
  await insert("'é'", "'é'");
  await untilRows(0);
  await sql("ALTER TABLE proglog_outbox ALTER value TYPE bytea USING value::bytea");
  await insert("''", "'\\x00ff'");
  await untilRows(0);
  assert.deepEqual((await values()).slice(3), ["\xc3\xa9", "\x00\xff"]);
  await sql("ALTER TABLE proglog_outbox ALTER value TYPE jsonb USING 'null'");
  await insert("'a'", `'{"n":9007199254740993}'`);
  await insert("'a'", "to_jsonb(n || repeat('x', 400000))", 4);
  await untilRows(0);
  const [object, ...strings] = (await values()).slice(5);
  assert.equal(object, '{"n": 9007199254740993}');
  const expected = numbers(4).map((n) => `"${n}${"x".repeat(400_000)}"`);
  assert.ok(strings.join() === expected.join());
});

test("a bad row stays with its error, and holds back only its key", async (t) => {
  const { start, sql, insert, topic, untilRows, values, run } = await setUp(t);
  const bad = [
    [`'${topic}', 'x', '{"proglog-x": ""}', NULL`, /proglog-/],
    [`'${topic}', 'x', '{"a": 1}', NULL`, /values are strings/],
    [`'${topic}', 'x', '[]', NULL`, /JSON object/],
    [`'${topic}', 'x', NULL, 'infinity'`, /too far/],
    [`'${topic}', repeat('x', 1100000), NULL, NULL`, /--max-record-bytes/],
    [`'${topic}', repeat('x', 8388600), NULL, NULL`, /limit|larger|at most/],
    [`'${topic}', repeat('x', 20000000), NULL, NULL`, /appends at most/],
    ["'a b', 'x', NULL, NULL", /not a valid topic name/],
    ["'missing', 'x', NULL, NULL", /topic create/],
  ] as const;
  const columns = "proglog_outbox (key, topic, value, headers, not_before)";
  for (const [at, [row]] of bad.entries()) {
    await sql(`INSERT INTO ${columns} VALUES (nullif('${at}', '1'), ${row})`);
    await insert("NULL", `${at + 1}`);
  }
  await insert("'0'", "'behind'");
  await insert("n", "n", 30, "missing");
  const relay = start();
  await untilRows(0, "NOT held");
  assert.deepEqual((await values()).sort(), numbers(bad.length).sort());
  const errors = await sql(recipe("guides/postgresql", "errors").replace(";", " ORDER BY id"));
  for (const [at, [, message]] of bad.entries()) assert.match(errors[at]?.["error"], message);
  await relay.says(/Row \d+ stays in the table/);

  await sql("UPDATE proglog_outbox SET headers = NULL, value = 'corrected' WHERE id = 1");
  await run("topic create missing");
  await untilRows(bad.length - 2);
  assert.deepEqual((await values()).slice(-2), ["corrected", "behind"]);
  assert.equal((await values("missing")).length, 31);
});

test("rows that are not due hold back nothing, and are appended once max-delay allows it", async (t) => {
  const { start, sql, topic, insert, untilRows, values } = await setUp(
    t,
    "--max-record-bytes 2KiB",
  );
  const insertLater = (value: string, time: string, count = 1) =>
    sql(`INSERT INTO proglog_outbox (topic, key, value, not_before)
      SELECT '${topic}', 'ann', ${value}, ${time} FROM generate_series(1, ${count}) n`);
  await insertLater("'reminder'", "now() + '2 years' - n * interval '1 hour'", 3_000);
  await insertLater("'last day'", "'9999-01-01'");
  await insertLater("'never'", "'infinity'");
  await insertLater("repeat('x', 3000)", "now() + '1 day'", 20);
  await insert("'ann'", "1");
  const relay = start();
  await untilRows(0, "not_before IS NULL");
  await untilRows(3_000, "held AND value = 'reminder' AND error IS NULL");
  await relay.says(/wait in the table until they are due within its max-delay of 30d/);
  const { now } = (await sql("SELECT pg_current_xact_id()::text AS now"))[0] ?? {};
  const rewritten = (where: string) =>
    sql(`SELECT FROM proglog_outbox WHERE xmin::text::bigint > ${now} AND ${where}`);
  await insert("'ann'", "2");
  await untilRows(0, "not_before IS NULL");
  // A retry pass reaches this row after all reminders.
  await eventually("a retry", async () => (await rewritten("id = 3022")).length > 0);
  assert.ok((await rewritten("value = 'reminder'")).length < 1_500);

  await sql("UPDATE proglog_outbox SET not_before = now() + '29 days' WHERE id = 3000");
  await untilRows(0, "id = 3000");
  assert.deepEqual(await values(), ["1", "2", "reminder"]);
  // A refused row that has become due holds back its key.
  await sql("UPDATE proglog_outbox SET not_before = now() WHERE id = 3022");
  await insert("'ann'", "3");
  await insert("'bob'", "4");
  await untilRows(0, "key = 'bob'");
  await untilRows(1, "value = '3'");
  await sql("DELETE FROM proglog_outbox WHERE id = 3022");
  await untilRows(0, "value = '3'");
});

test("a row that only waits for its time loses the error of an earlier attempt", async (t) => {
  const { start, sql, topic, untilRows } = await setUp(t);
  await sql(`INSERT INTO proglog_outbox (topic, key, value, not_before, held, error)
    SELECT '${topic}', n, n, now() + '1 year', true, 'earlier' FROM generate_series(1, 500) n`);
  start();
  await untilRows(500, "held AND error IS NULL");
});

test("rows without keys are spread over the partitions", async (t) => {
  const { start, insert, topic, untilRows, values } = await setUp(t, "--partitions 4");
  await insert("NULL", "n", 800);
  start();
  await untilRows(0);
  for (const partition of [0, 1, 2, 3]) {
    const { length } = await values(`${topic}~${partition}`);
    assert.ok(length > 100 && length < 300, `${length} rows are in partition ${partition}`);
  }
});

test("the backlog of a blocked key is written once, and continues in order", async (t) => {
  const { postgres, start, sql, insert, untilRows, values } = await setUp(
    t,
    "--max-record-bytes 1KiB",
  );
  await insert("'a'", "repeat('x', 2000)");
  await insert("'a'", "n", 10_000);
  await insert("'b'", "'other'");
  start();
  await untilRows(0, "NOT held");
  const versions = async (where: string) =>
    (await sql(`SELECT sum(xmin::text::bigint) FROM proglog_outbox WHERE ${where}`))[0]?.["sum"];
  const [first, rest] = [await versions("id = 1"), await versions("id > 1")];
  await eventually("a retry", async () => (await versions("id = 1")) !== first);
  assert.equal(await versions("id > 1"), rest);

  const operator = await postgres.connect();
  await operator.query("BEGIN");
  const remove = () => operator.query("DELETE FROM proglog_outbox WHERE held AND id = 1");
  await eventually("the held row", async () => (await remove()).rowCount === 1);
  await insert("'b'", "'other'");
  await untilRows(0, "key = 'b'");
  await operator.query("COMMIT");
  await operator.end();
  await untilRows(0, "id = 2");
  await insert("'a'", "10000 + n", 500);
  await untilRows(0);
  assert.deepEqual(await values(), ["other", "other", ...numbers(10_500)]);
});

test("a new row does not wait for the retries of all refused rows", async (t) => {
  const { start, sql, insert, insertSql, untilRows } = await setUp(t);
  await insert("n", "repeat('x', 1100000)", 24);
  // The first retry inserts the new row, and its deletion counts the retries until then.
  await sql(`UPDATE proglog_outbox SET held = true, error = 'old';
    CREATE TABLE seen (retries int);
    CREATE FUNCTION observe() RETURNS trigger LANGUAGE plpgsql AS $$
    DECLARE retries int := count(*) FROM proglog_outbox WHERE error <> 'old';
    BEGIN
      IF TG_OP = 'DELETE' THEN INSERT INTO seen VALUES (retries);
      ELSIF NEW.held AND retries = 1 THEN ${insertSql("'new'", "1")};
      END IF;
      RETURN NULL;
    END $$;
    CREATE TRIGGER observe AFTER UPDATE OR DELETE ON proglog_outbox
      FOR EACH ROW EXECUTE FUNCTION observe()`);
  start();
  const { retries } = await eventually("the new row", async () => (await sql("TABLE seen"))[0]);
  assert.ok(retries < 24, `${retries} retries came first`);
  await untilRows(0, "error = 'old'");
});

test("a row that another transaction has locked holds back only its key", async (t) => {
  const { postgres, start, insert, untilRows, values } = await setUp(t, "--max-record-bytes 1KiB");
  await insert("'good'", "1");
  await insert("'bad'", "repeat('x', 2000)");
  await insert("'other'", "2");
  const operator = await postgres.connect();
  await operator.query(`BEGIN; SELECT FROM proglog_outbox WHERE key = 'good' FOR UPDATE;
    UPDATE proglog_outbox SET value = '4' WHERE key = 'bad'`);
  start();
  try {
    await untilRows(0, "key = 'other'");
    await insert("'bad'", "4 + n", 1_100);
    await insert("'other'", "3");
    await untilRows(0, "key = 'other'");
    await operator.query("COMMIT");
  } finally {
    await operator.end();
  }
  await untilRows(0);
  assert.deepEqual(await values(), numbers(1_104));
});

test("rows are not duplicates because an ORM has given them the same record_id", async (t) => {
  const { start, sql, topic, recreate, untilRows, values } = await setUp(t, "--partitions 3");
  const insert = async () => {
    await sql(`INSERT INTO proglog_outbox (topic, value, record_id)
      SELECT '${topic}', 'x', '00000000-0000-0000-0000-000000000000' FROM generate_series(1, 3)`);
    await untilRows(0);
  };
  start();
  await insert();
  await recreate();
  await insert();
  await sql("TRUNCATE proglog_outbox RESTART IDENTITY");
  await insert();
  await sql("ALTER TABLE proglog_outbox DISABLE TRIGGER USER");
  await insert();
  assert.equal((await values()).length, 12);
});

test("no statement scans the backlog, although the statistics say that the table is empty", async (t) => {
  const { postgres, sql, insert } = await setUp(t);
  await sql("ALTER TABLE proglog_outbox SET (autovacuum_enabled = false); ANALYZE proglog_outbox");
  await insert("n", "n", 30_000);
  await sql("UPDATE proglog_outbox SET held = true WHERE id % 2 = 0");
  const session = await Session.open(readDatabaseAddress(postgres.url(), {}), 120_000);
  try {
    const outbox = await Outbox.open(session, "proglog_outbox");
    // The counter is not reset within a transaction.
    await session.query("BEGIN");
    const page = await outbox.read([]);
    await outbox.mark(page, { held: true });
    await outbox.delete(await outbox.read([]));
    await outbox.release(FIRST_POSITION, 500, () => false);
    const [read] = await session.query<{ count: string }>(
      `SELECT seq_tup_read + idx_tup_fetch AS count FROM pg_stat_xact_user_tables
       WHERE relname = 'proglog_outbox'`,
    );
    assert.ok(Number(read?.count) < 10_000, `${read?.count} rows were read`);
  } finally {
    session.close();
  }
});

test("the rows of a truncated or recreated table are new, and restored ones are repeats", async (t) => {
  const { postgres, server, start, sql, insert, insertSql, recreate, untilRows, values } =
    await setUp(t);
  const proxy = await startProxy(t, server.address);
  await insert("'a'", "1");
  const dump = execFileSync("pg_dump", ["--clean", "--table=proglog_outbox", postgres.url()]);
  const relay = start([postgres.url(), "--server", proxy.address, "--direct", "off"]);
  await untilRows(0);
  await recreate();
  proxy.hold();
  // The error of the second row shows that the relay has read both.
  await sql(`${insertSql("'a'", "2")}; ${insertSql("'a'", "0", 1, "not valid")}`);
  await untilRows(1, "error IS NOT NULL");
  // The relay is about to delete the row with the same id.
  await sql("TRUNCATE proglog_outbox RESTART IDENTITY");
  await insert("'a'", "3");
  proxy.letGo();
  await untilRows(0);
  await sql("DROP TABLE proglog_outbox");
  await relay.says(/the table does not exist/);
  await recreate();
  await insert("'a'", "4");
  await untilRows(0);
  execFileSync("psql", ["-X1", "--set=ON_ERROR_STOP=1", postgres.url()], { input: dump });
  await untilRows(0);
  assert.deepEqual(await values(), numbers(4));
});

test("the relay follows a topic that grows or splits, or is created again with other partitions", async (t) => {
  const { start, insert, topic, untilRows, values, run } = await setUp(
    t,
    "--max-record-bytes 1KiB",
  );
  start();
  const check = async (total: number, value = "n") => {
    await insert("nullif(n % 10, 0)", value, 50);
    await untilRows(0);
    assert.equal((await values()).length, total);
  };
  await check(50);
  await run(`topic add-partitions ${topic} --total 2 --partitioning client`);
  await check(100);
  await run(`topic add-partitions ${topic} --total 3`);
  await check(150);
  assert.ok((await values(`${topic}~2`)).length > 1);
  for (const count of [4, 2, 1, 1, 3]) {
    await run(`topic delete ${topic} --yes`);
    await run(`topic create ${topic} --partitions ${count}`);
    await check(50, "repeat('x', 2000)");
  }
  await run(`topic add-partitions ${topic} --total 6`);
  await check(100);
});

test("an append that times out is reported as unconfirmed, and is appended once", async (t) => {
  const { postgres, server, start, insert, insertSql, untilRows, values } = await setUp(t);
  const proxy = await startProxy(t, server.address);
  const relay = start([postgres.url(), "--server", proxy.address, "--timeout", "1s"]);
  await insert("'a'", "1");
  await untilRows(0);
  // The relay releases its lock three seconds after it has lost the server.
  const writer = await postgres.connect();
  await writer.query(`BEGIN; ${insertSql("'a'", "1 + n", 2_500)}`);
  proxy.hold();
  await writer.query("COMMIT");
  await writer.end();
  await untilRows(1_000, "error LIKE '%unconfirmed%'");
  await untilRows(0, "held");
  await relay.says(/Cannot append to/);
  proxy.letGo();
  await untilRows(0);
  assert.deepEqual(await values(), numbers(2_501));
});

test("a frozen relay is replaced, and its late append is fenced even without record IDs", async (t) => {
  const { postgres, server, start, sql, insert, untilRows, values } = await setUp(t);
  const proxy = await startProxy(t, server.address);
  const frozen = start([postgres.url(), "--server", proxy.address, "--direct", "off"]);
  await insert("'a'", "1");
  await untilRows(0);
  proxy.hold();
  await insert("'a'", "2");
  await eventually("the request", () => proxy.heldCount() > 0);
  const standby = start([postgres.url(), "--timeout", "3s"]);
  await standby.says(/Standing by/);
  frozen.child.kill("SIGSTOP");
  // This has the same effect as a partition that has forgotten the ID.
  await sql("UPDATE proglog_outbox SET record_id = gen_random_uuid()");
  await insert("'a'", "3");
  await untilRows(0);
  proxy.letGo();
  frozen.child.kill("SIGCONT");
  await frozen.says(/Standing by/);
  assert.equal((await standby.stop()).code, 0);
  await insert("'a'", "4");
  await untilRows(0);
  assert.deepEqual(await values(), numbers(4));
});

test("a relay that is cut off from PostgreSQL appends nothing, even with the newest epoch", async (t) => {
  const { postgres, server, start, sql, insert, untilRows, values } = await setUp(t);
  const toServer = await startProxy(t, server.address);
  const toDatabase = await startProxy(t, `127.0.0.1:${postgres.port}`);
  const url = `postgres://postgres@${toDatabase.address}/postgres`;
  const isolated = start([url, "--server", toServer.address, "--timeout", "8s"]);
  await isolated.says(/Relaying/);
  toServer.hold();
  await insert("'a'", "1");
  await eventually("the request", () => toServer.heldCount() > 0);
  toDatabase.hold();
  await sql("UPDATE proglog_outbox SET record_id = gen_random_uuid()");
  await sql("SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'");
  start();
  await untilRows(0);
  toServer.letGo();
  await isolated.says(/Cannot use .*timeout/);
  await insert("'a'", "2");
  await untilRows(0);
  assert.deepEqual(await values(), numbers(2));
});

// This test is last, because the first token closes the server to anonymous callers.
test("a token that may only append suffices, and a forbidden topic holds back no other", async (t) => {
  const { postgres, start, insert, topic, untilRows, values, run } = await setUp(
    t,
    "--partitions 2",
  );
  const file = `${postgres.dir}/token`;
  writeFileSync(file, await run(`token create narrow --may append --topic ${topic}`));
  await run("topic create forbidden");
  await insert("'a'", "n", 3_000, "forbidden");
  await insert("'a'", "n", 10);
  const relay = start([postgres.url(), "--token-file", file]);
  await untilRows(3_000);
  await untilRows(2_000, "NOT held AND id <= 2000");
  await relay.says(/Cannot append to forbidden/);
  assert.match(relay.stderr, /"append" permission/);
  await untilRows(1, `id = 1 AND error LIKE '%"append" permission%'`);
  await untilRows(0, "error ~ 'unconfirmed|produce'");
  writeFileSync(file, await run("token create wide --may append --topic *"));
  await untilRows(0);
  assert.deepEqual(await values("forbidden"), numbers(3_000));
});
