// @tiers ci
// @runtimes bun node
// @needs postgres

import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCertificates } from "../../support/certificates.ts";
import { withServers } from "./setup.ts";

const setUp = withServers();

test("a wrong setup ends the relay with its cause, and without the password", async (t) => {
  const { postgres, server, sql } = await setUp(t);
  await sql("CREATE ROLE reader LOGIN PASSWORD 'hunter2'; CREATE TABLE other (id int)");
  await sql("GRANT SELECT ON proglog_outbox TO reader");
  const url = (user: string) => postgres.url().replace("postgres@", `${user}@`);
  for (const [args, exitCode, message] of [
    [[url("reader:hunter22")], 6, /password authentication failed/],
    [[url("reader%3Ahunter2:x")], 6, /authentication failed for user "\*\*\*"/],
    [[url(`hunter2(${"é".repeat(40)}:x`)], 6, /authentication failed for user "\*\*\*/],
    [[`${url("reader%3Ahunter2")}?host=${postgres.dir}`], 6, /role "\*\*\*" does not exist/],
    [[url("a:x")], 6, /password authentication failed for user "\*\*\*"/],
    [[url("reader")], 6, /Set PGPASSWORD/],
    [[url("reader:hunter2")], 6, /needs SELECT, UPDATE and DELETE/],
    [[`${url("reader:hunter2")}?sslmode=require`], 6, /does not support SSL/],
    [[`${postgres.url()}?sslrootcert=missing.pem`], 1, /sslrootcert cannot be read/],
    [[postgres.url(), "--token-file", postgres.writeFile("empty", "")], 1, /not contain a token/],
    [[postgres.url(), "--token-file", `${postgres.dir}/missing`], 1, /--token-file/],
    [[postgres.url("missing")], 1, /database "missing" does not exist/],
    [[postgres.url(), "--table", "a.b"], 1, /proglog relay --print-sql --table a\.b$/m],
    [[postgres.url(), "--table", "other"], 1, /column "record_id" does not exist.*--print-sql/],
    [[`${postgres.url()}&password=hunter2`], 2, /dbname contains/],
    [[`${postgres.url()}?user=reader;Password=hunter2`], 2, /user contains/],
    [[postgres.url(encodeURIComponent(url("reader:hunter2")))], 2, /dbname contains/],
  ] as const) {
    const { code, stderr } = await server.run(["relay", ...args]);
    assert.match(stderr, message);
    assert.doesNotMatch(stderr, /hunter2/);
    assert.equal(code, exitCode, stderr);
  }
});

test("the relay waits for PostgreSQL, and uses TLS and the PG variables as libpq does", async (t) => {
  const { postgres, server, sql, start, insert, untilRows, values } = await setUp(t);
  const { ca, client, stranger, server: own } = makeCertificates();
  postgres.writeFile("server.crt", own.cert);
  postgres.writeFile("server.key", own.key);
  await sql(`CREATE ROLE app LOGIN PASSWORD 'hunter2'; CREATE ROLE client LOGIN;
    GRANT SELECT, UPDATE, DELETE ON proglog_outbox TO app, client`);
  const env = {
    PGHOST: "127.0.0.1",
    PGPORT: `${postgres.port}`,
    PGDATABASE: "postgres",
    PGUSER: "app",
    PGPASSWORD: "hunter2",
    PGSSLMODE: "verify-full",
    PGSSLROOTCERT: postgres.writeFile("ca.crt", ca),
  };
  await postgres.kill();
  const relay = start([], env);
  await relay.says(/ECONNREFUSED/);
  for (const value of ["1", "2"]) {
    await postgres.restart("ssl=on", "ssl_ca_file=ca.crt", "fsync=off");
    await insert("NULL", value);
    await untilRows(0);
  }
  assert.deepEqual(await values(), ["1", "2"]);
  const { code, stderr } = await relay.stop();
  assert.equal(code, 0);
  assert.doesNotMatch(stderr, /hunter2|Warning/);

  const connected = /the table does not exist/;
  const check = async (more: object, message: RegExp) => {
    const result = await server.run(["relay", "--table", "none"], "", { ...env, ...more });
    assert.match(result.stderr, message, JSON.stringify(more));
  };
  const otherCa = postgres.writeFile("other.crt", stranger.cert);
  await check({ PGSSLROOTCERT: "" }, /certificate/);
  await check({ PGSSLMODE: "require", PGSSLROOTCERT: otherCa }, /certificate/);
  await check({ PGSSLMODE: "require", PGSSLROOTCERT: "" }, connected);
  // This spelling of the loopback address is not among the certificate's names.
  await check({ PGHOST: "127.1" }, /altnames/);
  await check({ PGHOST: "127.1", PGSSLMODE: "verify-ca" }, connected);
  await check({ PGHOST: postgres.dir }, connected);
  await check({ PGUSER: "client" }, /requires a valid client certificate/);
  const files = {
    PGSSLCERT: postgres.writeFile("client.crt", client.cert),
    PGSSLKEY: postgres.writeFile("client.key", client.key),
  };
  await check({ PGUSER: "client", ...files }, connected);
});
