import assert from "node:assert/strict";
import { test } from "node:test";
import { hostsOf, readDatabaseAddress } from "../../src/relay/database-address.ts";
import { runCli } from "../support/in-process/cli.ts";

test("the URL takes precedence over the variables, which fill in the rest", () => {
  const env = { PGHOST: "other", PGPORT: "6000", PGPASSWORD: "x", PGSSLMODE: "require" };
  const read = (url: string) => {
    const { user, password, host, port, dbname, sslmode } = readDatabaseAddress(url, env);
    return [user, password, host, port, dbname, sslmode].join();
  };
  assert.equal(read("postgres://"), ",x,other,6000,,require");
  assert.equal(read("postgresql://a:b%2F@c@[::1]:7/d?sslmode=disable"), "a,b/@c,::1,7,d,disable");
  assert.equal(read("postgres://a@/d?host=/run&password=b+c"), "a,b+c,/run,6000,d,require");
  assert.equal(read("postgres://%2FRun/d"), ",x,/Run,6000,d,require");
  assert.throws(() => readDatabaseAddress("postgres://", { PGSSLCRL: "x" }), /not supported/);
});

test("a URL from a file or an ORM works, and so do the variables that the relay can honor", () => {
  const url = "postgres://a:b@db/shop";
  const plain = readDatabaseAddress(url, {});
  for (const text of [
    `${url}\n`,
    `${url}?sslmode=prefer\r\n`,
    `${url}?serverVersion=16&charset=utf8`,
    `${url}?pool=5&encoding=unicode`,
    `${url}?pool_max_conns=10&default_query_exec_mode=exec`,
    `${url}?workaround=supabase-pooler.vercel`,
    "host=db user=a password=b dbname=shop TimeZone=Asia/Tokyo",
  ]) {
    assert.deepEqual(readDatabaseAddress(text, {}), plain, text);
  }
  assert.match(readDatabaseAddress(`${url}?search_path=a,b`, {}).options, /search_path=a,b$/);
  const address = readDatabaseAddress(`${url}?sslcert=a&sslkey=b`, {
    PGSSLCERTMODE: "disable",
    PGSSLMINPROTOCOLVERSION: "tlsv1.3",
    PGTARGETSESSIONATTRS: "prefer-standby",
  });
  assert.deepEqual([address.sslcert, address.ssl_min_protocol_version], ["", "TLSv1.3"]);
});

test("the relay warns if other variables take the place of DATABASE_URL", async () => {
  const env = { DATABASE_URL: "postgres://a:hunter2@db/shop", PGHOST: "127.0.0.1", PGPORT: "0" };
  const { stderr } = await runCli(["relay"], { env });
  assert.match(stderr, /DATABASE_URL is ignored.*the port is invalid/s);
  assert.doesNotMatch(stderr, /hunter2/);
});

function warningsOf(text: string, env: Record<string, string> = {}): string {
  const warnings: string[] = [];
  readDatabaseAddress(text, env, (warning) => warnings.push(warning));
  return warnings.join("\n");
}

test("every host of SQLAlchemy's list is used, with or without a port", () => {
  for (const [url, expected] of [
    ["postgresql+psycopg2:///d?host=a:1&host=b&host=c:3", "a:1 b:5432 c:3"],
    ["postgresql+psycopg2:///d?host=a&host=%2Frun", "a:5432 /run:5432"],
    ["postgresql+psycopg2:///d?host=a,b,c&port=1,,3", "a:1 b:5432 c:3"],
    ["postgresql+psycopg2:///d?host=/cloudsql/a:b:c&port=1", "/cloudsql/a:b:c:1"],
    ["postgresql:///d?host=a&host=b:2", "a:5432 b:2"],
    ["postgresql:///d?host=::1&port=1", "::1:1"],
    ["postgresql+pg8000:///d?unix_sock=/run/.s.PGSQL.7", "/run:7"],
  ] as const) {
    const hosts = hostsOf(readDatabaseAddress(url, {}));
    assert.equal(hosts.map(({ host, port }) => `${host}:${port}`).join(" "), expected);
    assert.equal(warningsOf(url), "", url);
  }
});

test("a part that is accepted without its effect is named, and its value is not", () => {
  for (const [query, warning] of [
    ["connection_limit=hunter2&pgbouncer=true", /^the relay ignores connection_limit, pgbouncer$/],
    ["host=other", /^host has several values/],
    ["unix_sock=/run/.s.PGSQL.7&host=db", /^host has several values/],
    ["password=hunter22", /^password has several values/],
    ["sslmode=verify-full&sslmode=disable", /^sslmode has several values/],
    ["connectTimeout=1&loginTimeout=2", /^connect_timeout has several values/],
    ["schema=hunter2?sslmode=require", /^schema seems to contain another parameter/],
    ["pool=5;sslmode=require", /^pool seems to contain another parameter/],
    ["application_name=hunter2%E9", /^application_name is not valid UTF-8/],
    ["host=%40hunter2", /begins with @/],
    ["sslmode", /ignores the empty sslmode$/],
    ["ssl=false", /ignores ssl /],
    ["sslmode=allow", /ignores sslmode=allow/],
    ["sslmode=no-verify&sslrootcert=a", /ignores sslmode=no-verify$/],
    ["sslmode=verify-full&sslaccept=accept_invalid_certs", /ignores sslaccept$/],
    ["target_session_attrs=prefer-standby", /ignores target_session_attrs$/],
    ["connect_timeout=0", /ignores connect_timeout=0/],
    ["schema=a&currentSchema=b", /ignores the search path/],
    ["schema=a&options=-csearch_path%3Db", /ignores search_path in options$/],
    [
      "options=--Statement-Timeout%3D5%20-c%20a.b%3Dhunter2",
      /ignores statement_timeout in options$/,
    ],
  ] as const) {
    const warnings = warningsOf(`postgres://a:hunter2@db/shop?${query}`);
    assert.match(warnings, warning, query);
    assert.doesNotMatch(warnings, /hunter2/);
  }
  assert.match(warningsOf("password=hunter2;host=db"), /^password seems to contain/);
  assert.equal(warningsOf("host=db", { PGTZ: "UTC" }), "the relay ignores PGTZ");
});

test("settings that all take effect cause no warning", () => {
  for (const text of [
    "postgres://a:b@db/shop?sslmode=require&channel_binding=require&options=endpoint%3Da",
    "postgres://a:b@db:1,[::1]:2/shop?target_session_attrs=primary&schema=a&connect_timeout=10",
    "postgres://a:b@db/shop?ssl=false&sslmode=disable&host=db",
    "host=db user=a password=db:5432/?Action=connect&DBUser=a&X-Amz-Expires=900",
    "host=db options='-c search_path=a' password=endpoint=a;b",
  ]) {
    assert.equal(warningsOf(text, { PGPASSFILE: "a" }), "", text);
  }
  assert.equal(readDatabaseAddress("host=db", { PGSSLMODE: "no-verify" }).sslmode, "require");
});

test("the command prints the warnings", async () => {
  const { stderr } = await runCli(["relay", "postgres://127.0.0.1:1?pool=5", "--timeout", "0s"]);
  assert.match(stderr, /Warning about .*: the relay ignores pool$/m);
});

test("a parameter that selects a server or asks for a check is never ignored", () => {
  for (const parameter of [
    ...[
      "sslcrl=a",
      "sslcrldir=a",
      "require_auth=md5",
      "requirepeer=a",
      "requiressl=1",
      "service=a",
    ],
    ...["passfile=a", "gssencmode=require", "sslcertmode=require", "sslsni=0", "krbsrvname=a"],
    ...["sslcert=ca.pem", "sslkey=a", "sslidentity=a.p12", "sslfactory=a", "socketFactory=a"],
    ...["target_session_attrs=standby", "targetServerType=secondary", "sslaccept=yes", "ssl=yes"],
    ...["ssl=true&sslmode=prefer", "sslaccept=strict&sslmode=disable", "sslnegotiation=direct"],
    ...["ssl_max_protocol_version=TLSv1.1", "hostaddr=db", "port=1,2", "misspelled=1"],
  ]) {
    const name = new RegExp(`\\b${parameter.replace(/=.*/, "")}\\b`);
    assert.throws(() => readDatabaseAddress(`postgres://a:b@db/shop?${parameter}`, {}), name);
  }
  assert.throws(
    () => readDatabaseAddress("postgres://", { PGGSSENCMODE: "require" }),
    /gssencmode/,
  );
  const modeOf = (url: string) => readDatabaseAddress(url, {}).sslmode;
  assert.equal(modeOf("postgres://db/shop?ssl=true"), "require");
  assert.equal(modeOf("jdbc:postgresql://db/shop?ssl=true"), "verify-full");
  assert.equal(modeOf("postgresql+asyncpg://db/shop?ssl=verify-full"), "verify-full");
  assert.equal(modeOf("postgres://db/shop?sslmode=require&sslaccept=strict"), "verify-full");
});

test("a wrong command line is refused without quoting the password", async () => {
  const url = "postgres://app:hunter2@127.0.0.1:1/shop";
  for (const args of [
    [url],
    ["relay"],
    ["relay", "run", url],
    ["relay", "user=app", "password=hunter2"],
    ["relay", `--url=${url}`],
    ["relay", "--table", url],
    ["relay", url, `--server=${url}`],
    ["relay", url, "--table", 'a"; DROP TABLE b'],
    ["relay", url, "--timeout", "0s"],
    ["relay", "user=app password=my hunter2"],
    ["relay", "user=app password=my hunter2=x"],
    ["relay", "postgres://localhost:1/hunter2@127.0.0.1/shop"],
    ["relay", "postgres://localhost:hunter2"],
    ["relay", "host=127.0.0.1 port=1 dbname=shop;pwd=hunter2"],
    ["relay", "hostaddr=127.0.0.1 port=1 host=db;pass=hunter2"],
    ["relay", `${url}%00hunter2`],
    ["relay", url.replace("@", "%@")],
    ["relay", "postgres://app%3Ahunter2%40127.0.0.1:1/shop"],
    ["relay", `${url}?password=a&hunter2`],
    ["relay", `${url}?sslmode=verify`],
    ["relay", `${url}?sslmode=verify-ca`],
    ["relay", `${url}?channel_binding=require&sslmode=disable`],
  ]) {
    const { code, stderr } = await runCli(args);
    assert.equal(code, 2, `${args}: ${stderr}`);
    assert.doesNotMatch(stderr, /hunter2/);
  }
});
