// @tiers ci
// @runtimes bun node
// @needs postgres

import assert from "node:assert/strict";
import { createPrivateKey } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { readDatabaseAddress } from "../../src/relay/database-address.ts";
import { createTableSql } from "../../src/relay/schema.ts";
import { Session } from "../../src/relay/session.ts";
import { makeCertificates } from "../support/certificates.ts";
import { eventually } from "../support/eventually.ts";
import { Postgres } from "../support/postgres.ts";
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
    [[postgres.url(), "--table", "other"], 1, /column record_id is missing/],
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

/** Connects as the relay does. @returns the value of an SQL expression in that session */
async function select(url: string, expression: string): Promise<unknown> {
  const session = await Session.open(readDatabaseAddress(url, {}), 120_000);
  const query = session.query<{ value: unknown }>(`SELECT ${expression} AS value`);
  return (await query.finally(() => session.close()))[0]?.value;
}

test("the connection strings of providers and drivers work, and their checks are enforced", async (t) => {
  const { postgres, sql } = await setUp(t);
  const { ca, client, server: own } = makeCertificates();
  postgres.writeFile("server.crt", own.cert);
  postgres.writeFile("server.key", own.key);
  const root = postgres.writeFile("ca.crt", ca);
  await postgres.restart("ssl=on", "ssl_ca_file=ca.crt", "fsync=off");
  await sql(`CREATE ROLE u LOGIN PASSWORD 'p w'; CREATE ROLE "u@db" LOGIN PASSWORD 'p w'`);
  const { port, dir } = postgres;
  const place = `127.0.0.1:${port}/postgres`;
  const url = `postgresql://u:p%20w@${place}`;
  const version = "(SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid())";
  for (const [source, text] of Object.entries({
    Neon: `${url}?sslmode=require&channel_binding=require`,
    Supabase: `${url}?sslmode=require&supa=base-pooler.x`,
    RDS: `${url}?sslmode=verify-full&sslrootcert=${root}`,
    "Cloud SQL": `sslmode=verify-ca sslrootcert=${root} hostaddr=127.0.0.1 port=${port} user=u password='p w' dbname=postgres`,
    Azure: `postgres://u@db:p%20w@${place}?sslmode=require`,
    "Azure for JDBC": `jdbc:postgresql://${place}?user=u@db&password=p+w&sslmode=require`,
    "Heroku and Render": url.replace("postgresql:", "postgres:"),
    "Heroku for Node.js": `${url}?sslmode=no-verify`,
    DigitalOcean: `${url}?sslmode=require`,
    Prisma: `${url}?schema=public&connection_limit=5&pool_timeout=2&sslaccept=accept_invalid_certs`,
    psycopg: `postgresql+psycopg://u:p%20w@/postgres?host=127.0.0.1:1&host=127.0.0.1:${port}`,
    asyncpg: `postgresql+asyncpg://u:p%20w@${place}?ssl=require&prepared_statement_cache_size=0`,
    JDBC: `jdbc:postgresql://${place}?user=u&password=p%20w&ssl=true&sslrootcert=${root}&ApplicationName=a&channelBinding=require&targetServerType=primary`,
    libpq: `postgresql://u:p%20w@127.0.0.1:1,${place}?target_session_attrs=read-write&keepalives=1&gssencmode=disable`,
    hostaddr: `postgresql://u:p%20w@localhost:${port}/postgres?hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert=${root}`,
  })) {
    assert.equal(await select(text, version).catch(String), "TLSv1.3", source);
  }
  for (const socket of [`host=${dir}&port=${port}`, `unix_sock=${dir}/.s.PGSQL.${port}`]) {
    assert.equal(
      await select(`postgresql+pg8000://u@/postgres?${socket}`, "inet_client_addr()"),
      null,
    );
  }
  const path = "current_setting('search_path')";
  assert.equal(await select(`${url}?schema=My%20Shop`, path), '"My Shop"');
  assert.equal(await select(`${url}?currentSchema=a,b`, path), "a,b");
  assert.equal(await select(`${url}?options=-c%20search_path%3Da`, path), "a");
  assert.equal(await select(`${url}?ssl_max_protocol_version=TLSv1.2`, version), "TLSv1.2");
  const cipher = { cipher: "aes-256-cbc", passphrase: "secret" };
  const key = createPrivateKey(client.key).export({ type: "pkcs8", format: "pem", ...cipher });
  const files = `sslcert=${postgres.writeFile("c.crt", client.cert)}&sslkey=${postgres.writeFile("c.key", `${key}`)}`;
  if ((await sql("SELECT FROM pg_roles WHERE rolname = 'client'")).length === 0) {
    await sql("CREATE ROLE client LOGIN");
  }
  const certified = `postgres://client@${place}?${files}`;
  assert.equal(await select(`${certified}&sslpassword=secret`, "current_user"), "client");

  await postgres.restart("ssl=on", "ssl_max_protocol_version=TLSv1.2", "fsync=off");
  for (const [text, message] of [
    [`${url}?ssl_min_protocol_version=TLSv1.3`, /version/i],
    [`${certified}&sslpassword=wrong`, /decrypt/i],
    [`${url}?sslaccept=strict`, /certificate/],
    [`jdbc:postgresql://${place}?user=u&ssl=true`, /certificate/],
    [
      `${url}?host=other.invalid&hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert=${root}`,
      /altnames/,
    ],
    // The server trusts this role, so it has not proved that it knows a password.
    [`${postgres.url()}?channel_binding=require`, /channel_binding=require/],
    [`${url}?channel_binding=require&host=${dir}`, /channel_binding=require/],
  ] as const) {
    await assert.rejects(select(text, "1"), (error: Error & { problem?: string }) => {
      assert.match(error.message, message, text);
      assert.notEqual(error.problem, undefined, error.message);
      return true;
    });
  }
  await postgres.restart("fsync=off");
  await assert.rejects(select(`${url}?channel_binding=require`, "1"), /channel_binding=require/);
});

test("sslmode=prefer tries again without TLS after a refusal or a failed handshake", async (t) => {
  const { postgres, sql } = await setUp(t);
  const { server: own, stranger } = makeCertificates();
  postgres.writeFile("server.crt", own.cert);
  postgres.writeFile("server.key", own.key);
  const otherCa = postgres.writeFile("other.crt", stranger.cert);
  await sql("CREATE ROLE plain LOGIN; CREATE ROLE secure LOGIN PASSWORD 'right'");
  const rules = [
    "host all postgres 127.0.0.1/32 trust",
    "hostnossl all plain 127.0.0.1/32 trust",
    "hostssl all secure 127.0.0.1/32 scram-sha-256",
  ];
  postgres.writeFile("pg_hba.conf", rules.join("\n"));
  await postgres.restart("ssl=on", "ssl_min_protocol_version=TLSv1.3", "fsync=off");
  const usesTls = (user: string, query = "") =>
    select(
      `postgres://${user}@127.0.0.1:${postgres.port}/postgres${query}`,
      "(SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid())",
    );
  assert.equal(await usesTls("secure:right"), true);
  assert.equal(await usesTls("plain"), false);
  assert.equal(await usesTls("postgres", "?ssl_max_protocol_version=TLSv1.2"), false);
  await assert.rejects(usesTls("plain", "?sslmode=require"), /no pg_hba.conf entry/);
  await assert.rejects(usesTls("plain", `?sslrootcert=${otherCa}`), /certificate/);
  await assert.rejects(usesTls("secure:wrong"), {
    message: /password authentication failed.*; without TLS: no pg_hba.conf entry/,
    problem: "access",
  });
});

test("a timeout that is longer than a timer holds does not expire", async (t) => {
  const { postgres } = await setUp(t);
  const session = await Session.open(readDatabaseAddress(postgres.url(), {}), 2 ** 32);
  t.after(() => session.close());
  assert.equal((await session.query("SELECT pg_sleep(0.05)")).length, 1);
});

test("with channel_binding=require, a server that asks for the password does not get it", async (t) => {
  const requests = { cleartext: "520000000800000003", md5: "520000000c0000000501020304" };
  for (const request of Object.values(requests)) {
    const received: Buffer[] = [];
    const closed = Promise.withResolvers();
    const server = createServer((socket) => {
      socket.on("error", () => {});
      socket.on("data", (bytes: Buffer) => {
        // A request for TLS has 8 bytes.
        if (bytes.length === 8) return void socket.end("N");
        if (received.push(bytes) > 1) return void socket.end();
        socket.on("close", closed.resolve).write(Buffer.from(request, "hex"));
      });
    });
    t.after(() => server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const url = `postgres://u:hunter2@127.0.0.1:${(server.address() as AddressInfo).port}/d`;
    await assert.rejects(select(`${url}?channel_binding=require`, "1"), /channel_binding=require/);
    await closed.promise;
    assert.equal(received.length, 1);
  }
});

test("of several hosts, the relay uses the primary, and follows a promotion", async (t) => {
  const { postgres, start, insert, insertSql, untilRows, values } = await setUp(t);
  const standby = await Postgres.start("fsync=off");
  t.after(() => standby.close());
  await standby.query(`${createTableSql("proglog_outbox")}; ${insertSql("'a'", "2")}; CHECKPOINT`);
  standby.writeFile("standby.signal", "");
  await standby.restart("fsync=off");
  const relay = start([
    `postgres://postgres@127.0.0.1:${standby.port},127.0.0.1:${postgres.port}/postgres`,
  ]);
  await insert("'a'", "1");
  await untilRows(0);
  await postgres.kill();
  await relay.says(/read-only; .*ECONNREFUSED/);
  await standby.query("SELECT pg_promote()");
  await eventually("the row", async () => (await values()).join(), { is: "1,2" });
  await postgres.restart("fsync=off");
});
