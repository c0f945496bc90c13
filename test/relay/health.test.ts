// @tiers ci
// @runtimes bun
// @needs postgres promtool
// @schedule real-timers

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { CASBIN_MODEL } from "../access/matrix/callers.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { startRelay as startProxy } from "../support/held-relay.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { withServers } from "./setup.ts";

const setUpServers = withServers();
const SHORT = ["--timeout", "3s"];

async function setUp(t: TestContext, topicFlags?: string) {
  const servers = await setUpServers(t, topicFlags);
  async function startProbed(flags: string[] = [], env = {}, url = servers.postgres.url()) {
    const address = `127.0.0.1:${await freePort()}`;
    const relay = servers.start([url, ...flags], { PROGLOG_RELAY_PROBE_LISTEN: address, ...env });
    const get = async (path: string) => {
      const response = await fetch(`http://${address}${path}`);
      return `${response.status} ${(await response.text()).trim()}`;
    };
    /** Without their prefix. */
    const metrics = async () => {
      const found = (await get("/metrics")).matchAll(/^proglog_relay_(\w+)\{.*\} (.*)$/gm);
      return Object.fromEntries([...found].map(([, name, value]) => [name, Number(value)]));
    };
    return Object.assign(relay, {
      ...{ address, get, metrics },
      untilProbe: (is: string) =>
        eventually("the probe", () => get("/readyz").catch(String), { is }),
      untilMetric: (name: string, is: number) =>
        eventually(name, async () => (await metrics())[name], { is }),
    });
  }
  const lockCount = async () =>
    (await servers.sql("SELECT FROM pg_locks WHERE locktype = 'advisory'")).length;
  return { ...servers, startProbed, lockCount };
}

test("an active relay and a standby report their roles and the backlog", async (t) => {
  const { startProbed, sql, topic, untilRows } = await setUp(t, "--max-record-bytes 1KiB");
  const active = await startProbed();
  await active.untilProbe("200 active");
  const standby = await startProbed();
  await standby.untilProbe("200 standby");
  await active.untilMetric("backlog_age_seconds", 0);
  await sql(`INSERT INTO proglog_outbox (topic, key, value, created_at, not_before) VALUES
    ('${topic}', 'a', 'appended', now(), NULL),
    ('${topic}', 'a', repeat('x', 2000), now() - interval '1 year', now() - interval '1 hour'),
    ('${topic}', 'a', 'blocked', now(), NULL),
    ('${topic}', 'b', 'reminder', now() - interval '1 year', now() + '1 year')`);
  await untilRows(3, "held");
  for (const [relay, count] of [
    [active, 1],
    [standby, 0],
  ] as const) {
    await relay.untilMetric("refused_rows", 1);
    const { backlog_age_seconds: age, ...others } = await relay.metrics();
    assert.equal(Math.floor(age / 3_600), 1);
    assert.deepEqual(others, {
      ...{ ready: 1, active: count, appended_rows_total: count, table_differences: 0 },
      ...{ backlog_rows: 2, refused_rows: 1, delayed_rows: 1 },
    });
  }
  const input = await (await fetch(`http://${active.address}/metrics`)).text();
  assert.match(input, /^proglog_relay_active\{database="postgres",table="proglog_outbox"\} 1$/m);
  execFileSync("promtool", ["check", "metrics"], { input });

  await sql("UPDATE proglog_outbox SET created_at = NULL WHERE value = 'blocked'");
  await eventually(
    "an unknown age",
    async () => !("backlog_age_seconds" in (await active.metrics())),
  );
  await sql("ALTER TABLE proglog_outbox DROP created_at; DELETE FROM proglog_outbox");
  await active.untilMetric("backlog_rows", 0);
  await active.untilMetric("table_differences", 1);
  assert.equal((await active.metrics())["backlog_age_seconds"], undefined);
  assert.equal((await active.stop()).code, 0);
  await standby.untilProbe("200 active");
});

test("the image's health check follows a relay through an outage of the database", async (t) => {
  const { postgres, server, start, startProbed } = await setUp(t);
  const relay = await startProbed();
  const env = { PROGLOG_PROBE_LISTEN: "127.0.0.1:1", PROGLOG_RELAY_PROBE_LISTEN: relay.address };
  await relay.untilProbe("200 active");
  assert.equal(`${(await runCli(["health"], { env })).stdout}`, "active\n");
  // A second relay with the same variable runs without a probe, but a flag is a demand.
  await start(undefined, env).says(/Warning: Cannot serve the probe.*Standing by/s);
  assert.equal(
    (await server.run(["relay", postgres.url(), "--probe-listen", relay.address])).code,
    1,
  );

  await postgres.kill();
  await relay.untilProbe("503 cannot use the database");
  const { code, stderr } = await runCli(["health"], { env });
  assert.deepEqual(
    [code, stderr],
    [5, "proglog: The relay is not ready: cannot use the database\n"],
  );
  assert.deepEqual(await relay.metrics(), { ready: 0, active: 0, appended_rows_total: 0 });
  assert.equal(await relay.get("/livez"), "200 alive");
  await postgres.restart("fsync=off");
  await relay.untilMetric("ready", 1);
});

test("an idle relay and its standby are not ready while they could not delete a row", async (t) => {
  const { postgres, startProbed, sql } = await setUp(t);
  await sql(`CREATE ROLE idle LOGIN PASSWORD 'x';
    GRANT SELECT, UPDATE, DELETE ON proglog_outbox TO idle`);
  const url = postgres.url().replace("postgres@", "idle:x@");
  const relays = [await startProbed(SHORT, {}, url), await startProbed(SHORT, {}, url)];
  const untilReady = async () => {
    const states = () => Promise.all(relays.map((relay) => relay.get("/readyz").catch(String)));
    const is = "200 active,200 standby";
    await eventually("both probes", async () => (await states()).sort().join(), { is });
  };
  const setReadOnly = async (value: string) => {
    await sql(`ALTER SYSTEM SET default_transaction_read_only = ${value}`);
    await sql("SELECT pg_reload_conf()");
  };
  await untilReady();
  try {
    await setReadOnly("on");
    for (const relay of relays) {
      await relay.untilProbe("503 cannot use the database");
      await relay.says(/the database is read-only/);
    }
  } finally {
    await setReadOnly("off");
  }
  await untilReady();
  await sql("REVOKE DELETE ON proglog_outbox FROM idle");
  for (const relay of relays) {
    await eventually("the exit", () => relay.child.exitCode, { is: 6 });
    assert.match((await relay.ended).stderr, /GRANT SELECT, UPDATE, DELETE .* TO idle;/);
  }
});

test("a relay whose statement hangs is neither ready nor active", async (t) => {
  const { postgres, startProbed } = await setUp(t);
  const relay = await startProbed(["--timeout", "10m"]);
  await relay.untilProbe("200 active");
  const migration = await postgres.connect();
  t.after(() => migration.end());
  await migration.query("BEGIN; LOCK proglog_outbox");
  await relay.untilProbe("503 stalled");
  const { ready, active, backlog_rows: backlog } = await relay.metrics();
  assert.deepEqual([ready, active, backlog], [0, 0, undefined]);
  await migration.query("COMMIT");
  await relay.untilProbe("200 active");
});

test("only a relay that reaches a server takes and keeps the lock", async (t) => {
  const { server, startProbed, insert, untilRows, lockCount } = await setUp(t);
  const lost = await startProbed([...SHORT, "--server", `127.0.0.1:${await freePort()}`]);
  await lost.says(/Waiting for proglog: Cannot call/);
  await insert("'a'", "1");
  await lost.untilProbe("503 cannot use proglog");
  await lost.untilMetric("backlog_rows", 1);
  assert.equal(await lockCount(), 0);
  assert.doesNotMatch(lost.stderr, /Relaying/);

  const proxy = await startProxy(t, server.address);
  const first = await startProbed([...SHORT, "--server", proxy.address, "--direct", "off"]);
  await untilRows(0);
  proxy.hold();
  await eventually("the release of the lock", lockCount, { is: 0 });
  await first.untilProbe("503 cannot use proglog");
  await first.untilMetric("active", 0);
  proxy.letGo();
  await first.untilProbe("200 active");
});

test("a relay exits if its password is refused, or its statements are, for longer than the timeout", async (t) => {
  const { postgres, start, sql, insert } = await setUp(t);
  await sql(`CREATE ROLE relay LOGIN PASSWORD 'old';
    GRANT SELECT, UPDATE, DELETE ON proglog_outbox TO relay`);
  const rotated = start([postgres.url().replace("postgres@", "relay:old@"), ...SHORT]);
  await rotated.says(/Relaying/);
  await sql(`ALTER ROLE relay PASSWORD 'new';
    SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'`);
  await eventually("the exit", () => rotated.child.exitCode, { is: 6 });
  assert.match((await rotated.ended).stderr, /Retrying\n.*password authentication failed/s);

  // Each session starts well, and then fails.
  await sql("ALTER TABLE proglog_outbox ADD CHECK (error IS NULL)");
  await insert("'a'", "1", 1, "not valid");
  const failing = start([postgres.url(), ...SHORT]);
  await eventually("the exit", () => failing.child.exitCode, { is: 1 });
  assert.match((await failing.ended).stderr, /check constraint/);
});

test("a relay whose only permission comes from a policy moves rows", async (t) => {
  const { startProbed, insert, untilRows } = await setUp(t);
  const dir = makeDirectory();
  const flags = { "acl-model": join(dir, "model.conf"), "acl-policy": join(dir, "policy.csv") };
  writeFileSync(flags["acl-model"], CASBIN_MODEL);
  writeFileSync(flags["acl-policy"], "p, anonymous, default, produce\n");
  const server = await LocalServer.start(join(dir, "data"), flags);
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  await insert("'a'", "1", 1, "default");
  const relay = await startProbed([], { PROGLOG_SERVER: server.address });
  await untilRows(0);
  await relay.untilProbe("200 active");
});

// This test is last, because the first token closes the server to anonymous callers.
test("a relay whose appends all fail leaves the table to its standby, and one with a revoked token exits", async (t) => {
  const { startProbed, sql, insert, topic, untilRows, run } = await setUp(t);
  const token = async (name: string, to: string) => ({
    PROGLOG_TOKEN: await run(`token create ${name} --may append --topic ${to}`),
  });
  const narrow = await startProbed(SHORT, await token("narrow", "other"));
  await insert("'a'", "1");
  await narrow.untilProbe("503 all appends fail");
  const wide = await startProbed(SHORT, await token("wide", topic));
  await untilRows(0);
  await wide.untilProbe("200 active");
  await narrow.says(/Leaving the table to the standby/);
  await run("token revoke wide");
  await eventually("the exit", () => wide.child.exitCode, { is: 6 });
  await narrow.untilProbe("200 active");

  // A row with a forbidden topic can be corrected or deleted.
  await run("topic create other");
  for (const repair of [
    "UPDATE proglog_outbox SET topic = 'other'",
    "DELETE FROM proglog_outbox",
  ]) {
    await insert("'a'", "2");
    await narrow.untilProbe("503 all appends fail");
    await sql(repair);
    await untilRows(0);
    await narrow.untilProbe("200 active");
  }
  assert.equal(await run("consume other"), "2");

  // A relay that may append nowhere never takes the lock.
  await narrow.stop();
  const reader = await run("token create reader --may read --topic *");
  const unfit = [await startProbed(SHORT), await startProbed(SHORT, { PROGLOG_TOKEN: reader })];
  for (const relay of unfit) {
    await eventually("the exit", () => relay.child.exitCode, { is: 6 });
    const { stderr } = await relay.ended;
    assert.match(stderr, /may not append to any topic/);
    assert.doesNotMatch(stderr, /Relaying|Standing by/);
  }
  const admin = await run("token create root --may admin");
  await (await startProbed(SHORT, { PROGLOG_TOKEN: admin })).untilProbe("200 active");
});
