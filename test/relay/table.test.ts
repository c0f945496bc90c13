// @tiers ci
// @runtimes bun
// @needs postgres

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { readDatabaseAddress } from "../../src/relay/database-address.ts";
import { Outbox } from "../../src/relay/outbox.ts";
import { createTableSql, ORDER_KEY } from "../../src/relay/schema.ts";
import { Session } from "../../src/relay/session.ts";
import { eventually } from "../support/eventually.ts";
import { withServers } from "./setup.ts";

const setUp = withServers();
const RELEASED_SQL = readFileSync("test/relay/testdata/table-0.17.0.sql", "utf8");

const T = "proglog_outbox";
const ALTER = `ALTER TABLE ${T}`;
const INDEX = `${T}_coalesce_id_idx`;
const NO_INDEX = `DROP INDEX ${INDEX};`;
const NO_KEY = `${ALTER} DROP CONSTRAINT ${T}_pkey;`;
const PARTITIONED = `DROP TABLE ${T}; ${createTableSql(T).replace("WITH (vacuum_truncate = false)", "PARTITION BY HASH (id)")}
  CREATE TABLE part PARTITION OF ${T} FOR VALUES WITH (MODULUS 1, REMAINDER 0);`;

/** Each change of the table, the problem that it causes, and whether the relay refuses to start. */
const CHANGES: readonly (readonly [sql: string, problem?: RegExp, isFatal?: "fatal"])[] = [
  ...["topic", "key", "value", "headers", "not_before", "id", "record_id", "held", "error"].map(
    (name) => [`${ALTER} DROP ${name}`, new RegExp(`column ${name} is missing`), "fatal"] as const,
  ),
  [`DROP TABLE ${T}; ${RELEASED_SQL}`, /created_at is missing/],
  [
    `DROP TABLE ${T}; ${RELEASED_SQL} CREATE INDEX ON ${T} ((${ORDER_KEY}), id) WHERE held`,
    /repeats/,
  ],
  [`${ALTER} ALTER topic TYPE varchar(200), ALTER key TYPE varchar, ALTER headers TYPE json`],
  [`${ALTER} ALTER value TYPE json USING value::json`],
  [`${ALTER} ADD tenant int, ALTER topic DROP NOT NULL, ALTER record_id DROP DEFAULT`],
  [`${NO_INDEX} ${ALTER} ALTER key TYPE int USING 1`, /key has the type integer/, "fatal"],
  [`${ALTER} ALTER value TYPE int USING 1`, /value has the type integer/, "fatal"],
  [`${ALTER} ALTER headers TYPE text`, /headers has the type text/],
  [`${ALTER} ALTER not_before TYPE timestamp(3)`, /not_before has the type/],
  [`${ALTER} ALTER created_at TYPE timestamp`, /created_at has the type/],
  [`${ALTER} ALTER created_at DROP DEFAULT`, /created_at has no default/],
  [`${ALTER} ALTER id TYPE int`, /id has the type integer/],
  [`${ALTER} ALTER record_id TYPE text`, /record_id has the type text/, "fatal"],
  [
    `${ALTER} ALTER record_id DROP NOT NULL; UPDATE ${T} SET record_id = NULL`,
    /record_id can be NULL/,
  ],
  [`${NO_KEY} ${ALTER} ALTER held DROP NOT NULL; UPDATE ${T} SET held = NULL`, /held can be NULL/],
  [`${ALTER} ALTER held SET DEFAULT true`, /default of held/],
  [`${ALTER} ALTER error TYPE varchar(20)`, /error has the type/],
  [
    `UPDATE ${T} SET error = ''; ${ALTER} ALTER error SET NOT NULL, ALTER error SET DEFAULT ''`,
    /error is NOT NULL/,
  ],
  [`${ALTER} ALTER id SET CACHE 20`, /sequence .* caches/],
  [`${ALTER} ALTER id SET CYCLE`, /sequence/],
  [`${ALTER} ALTER id SET INCREMENT -1`, /sequence/],
  [`${ALTER} ALTER id DROP IDENTITY`, /No sequence/],
  [
    `${ALTER} ALTER id DROP IDENTITY; CREATE SEQUENCE s START 9; ${ALTER} ALTER id SET DEFAULT nextval('s')`,
  ],
  [`${NO_KEY} ${ALTER} DROP id, ADD id serial PRIMARY KEY`, /sequence/],
  [
    `${NO_KEY} ${ALTER} DROP id, ADD id bigserial; ${ALTER} ALTER id DROP NOT NULL`,
    /id can be NULL/,
  ],
  [`${NO_KEY} ${NO_INDEX} ${ALTER} ADD PRIMARY KEY (id)`, /\(held, id\).*index of held rows/s],
  [`${NO_KEY} CREATE INDEX other ON ${T} (id) WHERE NOT held`],
  [`${NO_KEY} CREATE INDEX other ON ${T} (held, id, topic)`],
  [`${NO_KEY} CREATE INDEX other ON ${T} (held, id NULLS FIRST)`, /\(held, id\)/],
  [`ALTER INDEX ${INDEX} RENAME TO other`],
  [`${NO_INDEX} CREATE INDEX ${INDEX} ON ${T} (id) WHERE held`, /index of held rows/],
  [`${NO_INDEX} CREATE INDEX other ON ${T} ((${ORDER_KEY}), id)`, /index of held rows/],
  [`UPDATE pg_index SET indisvalid = false WHERE indexrelid = '${INDEX}'::regclass`, /invalid/],
  [`${ALTER} RENAME TO old; ${createTableSql(T)}`, /index of held rows/],
  [`DROP TRIGGER set_record_id ON ${T}`, /trigger/],
  [`${ALTER} DISABLE TRIGGER set_record_id`, /trigger/],
  [`${ALTER} ENABLE REPLICA TRIGGER set_record_id`, /trigger/],
  [`ALTER TRIGGER set_record_id ON ${T} RENAME TO other`],
  [
    `DROP TRIGGER set_record_id ON ${T};
    CREATE OR REPLACE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN PERFORM NEW.record_id; RETURN NEW; END';
    CREATE TRIGGER audit BEFORE INSERT ON ${T} FOR EACH ROW EXECUTE FUNCTION audit()`,
    /trigger/,
  ],
  [`REVOKE UPDATE ON ${T} FROM relay`, /needs SELECT, UPDATE and DELETE/, "fatal"],
  ["REVOKE USAGE ON SCHEMA public FROM relay", /needs USAGE/, "fatal"],
  [`${ALTER} ENABLE ROW LEVEL SECURITY`, /Row-level security/, "fatal"],
  [`CREATE RULE keep AS ON DELETE TO ${T} DO INSTEAD NOTHING`, /rule keep/, "fatal"],
  [
    `CREATE UNIQUE INDEX ON ${T} (id); CREATE TABLE other (id bigint REFERENCES ${T} (id))`,
    /foreign key/,
  ],
  [`${ALTER} SET UNLOGGED`, /unlogged/],
  [`CREATE PUBLICATION everything FOR ALL TABLES`],
  [`${NO_KEY} CREATE PUBLICATION everything FOR ALL TABLES`, /replica identity/, "fatal"],
  [`${ALTER} SET (autovacuum_enabled = off)`, /Autovacuum/],
  [`${ALTER} RESET (vacuum_truncate)`, /truncate/],
  [PARTITIONED],
  [`${PARTITIONED} ${NO_INDEX}`, /index of held rows/],
  [`${PARTITIONED} ${NO_INDEX} CREATE INDEX ON part ((${ORDER_KEY}), id) WHERE held`],
  [`CREATE TABLE child () INHERITS (${T})`, /index of held rows/],
];

/** Opens the table as the relay does. @returns its warning, or its error */
async function adviceOf(url: string, table = T): Promise<{ advice: string; isFatal: boolean }> {
  const session = await Session.open(readDatabaseAddress(url, {}), 120_000);
  return await Outbox.open(session, table)
    .then(({ advice = "" }) => ({ advice, isFatal: false }))
    .catch(({ message }: Error) => ({ advice: message, isFatal: true }))
    .finally(() => session.close());
}

test("each difference is reported with SQL that repairs it, can be run twice, and keeps the rows", async (t) => {
  const { postgres, sql, insert } = await setUp(t);
  await sql("CREATE ROLE relay LOGIN PASSWORD 'x'");
  const url = postgres.url().replace("postgres@", "relay:x@");
  for (const [change, problem, isFatal] of CHANGES) {
    await sql(`DROP PUBLICATION IF EXISTS everything; DROP SCHEMA public CASCADE; CREATE SCHEMA public;
      GRANT USAGE ON SCHEMA public TO relay; ALTER ROLE relay NOBYPASSRLS;
      ALTER DEFAULT PRIVILEGES GRANT SELECT, UPDATE, DELETE ON TABLES TO relay; ${createTableSql(T)}`);
    await insert("n", "n", 3);
    await sql(change);
    const count = async () => (await sql(`SELECT FROM ${T}`)).length;
    const rowCount = await count();
    const found = await adviceOf(url);
    assert.match(found.advice, problem ?? /^$/, `${change}\n${found.advice}`);
    assert.equal(found.isFatal, isFatal !== undefined, `${change}\n${found.advice}`);
    for (const run of problem ? ["first", "second"] : []) {
      const context = `${run} run after ${change}\n${found.advice}`;
      await sql(found.advice.replace(/^.*/, "")).catch((error) =>
        assert.fail(`${error}: ${context}`),
      );
      assert.deepEqual(await adviceOf(url), { advice: "", isFatal: false }, context);
    }
    assert.equal(await count(), rowCount, change);
    await insert("'new'", "'1'");
    const [last] = await sql(
      `SELECT key, held, created_at FROM ${T} ORDER BY id DESC, key LIMIT 1`,
    );
    assert.deepEqual([last?.["key"], last?.["held"]], ["new", false], change);
    assert.ok(last?.["created_at"] instanceof Date, change);
  }
  await sql(`DROP TABLE ${T} CASCADE`);
});

test("a role that may not use the table's schema is told how to get all that it needs", async (t) => {
  const { postgres, sql } = await setUp(t);
  await sql(
    `CREATE ROLE stranger LOGIN PASSWORD 'x'; CREATE SCHEMA "Jobs"; ${createTableSql("Jobs.box")}`,
  );
  const url = postgres.url().replace("postgres@", "stranger:x@");
  assert.match((await adviceOf(url, "box")).advice, /does not exist/);
  assert.match((await adviceOf(url, "Jobs.other")).advice, /does not exist/);
  for (const [text, table] of [
    [url, "Jobs.box"],
    [`${url}?schema=Jobs`, "box"],
  ] as const) {
    await sql(`REVOKE ALL ON SCHEMA "Jobs" FROM stranger; REVOKE ALL ON "Jobs".box FROM stranger`);
    const { advice, isFatal } = await adviceOf(text, table);
    assert.match(advice, /GRANT USAGE ON SCHEMA "Jobs" TO stranger/);
    assert.ok(isFatal);
    await sql(advice.replace(/^.*/, ""));
    assert.deepEqual(await adviceOf(text, table), { advice: "", isFatal: false });
  }
});

test("a view and an id of another kind are refused with their cause", async (t) => {
  const { postgres, sql } = await setUp(t);
  await sql(`CREATE VIEW seen AS TABLE ${T}`);
  const view = await adviceOf(postgres.url(), "seen");
  assert.match(view.advice, /not a table/);
  await sql(`DROP VIEW seen; ${ALTER} DROP id, ADD id uuid`);
  const random = await adviceOf(postgres.url());
  assert.match(random.advice, /id has the type uuid.*Rename it/);
  assert.ok(view.isFatal && random.isFatal);
});

test("the SQL of --print-sql can be run again, also on a table of 0.17.0 and during a dump", async (t) => {
  const { postgres, sql } = await setUp(t);
  await sql('CREATE SCHEMA "My-Shop"');
  for (const name of ["outbox", `My-Shop.${"Long".repeat(13)}`]) {
    const table = `"${name.replace(".", '"."')}"`;
    const released = RELEASED_SQL.replaceAll(`"${T}`, table.slice(0, -1));
    await sql(`${released} INSERT INTO ${table} (topic, value) VALUES ('a', 'b')`);
    await sql(createTableSql(name));
    const dump = await postgres.connect();
    await dump.query(`BEGIN; LOCK ${table} IN ACCESS SHARE MODE`);
    await sql(`SET lock_timeout = '1s'; ${createTableSql(name)}`).finally(() => dump.end());
    assert.deepEqual(await adviceOf(postgres.url(), name), { advice: "", isFatal: false });
    assert.deepEqual(await sql(`SELECT created_at FROM ${table}`), [{ created_at: null }]);
  }
});

test("on a complete table, the SQL of --print-sql waits for no enqueue, and changes nothing", async (t) => {
  const { postgres, sql, recreate, insertSql } = await setUp(t);
  const application = await postgres.connect();
  t.after(() => application.end());
  const objects = `SELECT xmin::text FROM pg_class WHERE relname IN ('${T}', '${INDEX}', 'other')
    UNION ALL SELECT xmin::text FROM pg_trigger UNION ALL SELECT xmin::text FROM pg_proc WHERE proname ~ '${T}' ORDER BY 1`;
  for (const change of [
    "SELECT",
    `ALTER INDEX ${INDEX} RENAME TO other; ALTER TRIGGER set_record_id ON ${T} RENAME TO other`,
    `${NO_INDEX} CREATE INDEX other ON ${T} (held, (${ORDER_KEY}), id)`,
    PARTITIONED,
  ]) {
    await recreate();
    await sql(change);
    const before = await sql(objects);
    await application.query(`BEGIN; ${insertSql("'a'", "1")}`);
    // A lock that conflicts with an INSERT cannot be granted now, however long it waits.
    await sql(`SET lock_timeout = '1s'; ${createTableSql(T)}`);
    await application.query("COMMIT");
    assert.deepEqual(await sql(objects), before, change);
  }
});

test("concurrent runs of the SQL of --print-sql create or complete the table once", async (t) => {
  const { postgres, sql, recreate } = await setUp(t);
  const first = await postgres.connect();
  t.after(() => first.end());
  const incomplete = `${NO_INDEX} ${ALTER} DROP created_at, DISABLE TRIGGER set_record_id`;
  for (const isolation of ["READ COMMITTED", "REPEATABLE READ"]) {
    for (const change of [`DROP TABLE ${T}; DROP FUNCTION ${T}_record_id`, incomplete]) {
      await recreate();
      await sql(change);
      // A migration may wrap the SQL in a block of its own.
      await first.query(`BEGIN; DO $sql$ BEGIN ${createTableSql(T)} END $sql$`);
      const second = sql(`BEGIN ISOLATION LEVEL ${isolation}; ${createTableSql(T)} COMMIT`);
      const waiting = async () => (await sql("SELECT FROM pg_locks WHERE NOT granted")).length;
      await eventually("the second run to wait", waiting, { is: 1 });
      await Promise.all([second, first.query("COMMIT")]);
      assert.deepEqual(await adviceOf(postgres.url()), { advice: "", isFatal: false }, change);
    }
  }
});

test("without its indexes, a table is scanned once for a page, not once for each row", async (t) => {
  const { postgres, sql, insert } = await setUp(t);
  await sql(`${NO_INDEX} ${NO_KEY}`);
  await insert("n % 500", "n", 5_000);
  await sql(`UPDATE ${T} SET held = true WHERE id <= 100`);
  const session = await Session.open(readDatabaseAddress(postgres.url(), {}), 120_000);
  t.after(() => session.close());
  const outbox = await Outbox.open(session, T);
  await session.query("BEGIN");
  const page = await outbox.read([]);
  const [read] = await session.query<{ count: string }>(
    `SELECT seq_tup_read AS count FROM pg_stat_xact_user_tables WHERE relname = '${T}'`,
  );
  await session.query("COMMIT");
  assert.equal(page.filter(({ isBlocked }) => isBlocked).length, 200);
  assert.ok(Number(read?.count) < 50_000, `${read?.count} rows were read`);
});

test("a running relay warns when a migration drops an index, and keeps the order", async (t) => {
  const { postgres, start, sql, insert, untilRows, values } = await setUp(
    t,
    "--max-record-bytes 1KiB",
  );
  const relay = start([postgres.url(), "--timeout", "3s"]);
  await relay.says(/Relaying/);
  assert.doesNotMatch(relay.stderr, /Warning/);
  await sql(NO_INDEX);
  await relay.says(/CREATE INDEX .*\n.*WHERE held;\n/);
  await insert("'a'", "repeat('x', 2000)");
  await untilRows(1, "held");
  await insert("'a'", "1 + n", 1_500);
  await insert("'b'", "0");
  await untilRows(0, "key = 'b'");
  await sql(`UPDATE ${T} SET value = '1' WHERE id = 1`);
  await untilRows(0);
  assert.deepEqual((await values()).map(Number), [...Array(1_502).keys()]);
  await sql(/run this SQL:\n((?: {2}.*\n)+)/.exec(relay.stderr)?.[1] ?? "");
  await relay.says(/has been repaired/);
});
