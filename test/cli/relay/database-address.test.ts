import assert from "node:assert/strict";
import { test } from "node:test";
import { readDatabaseAddress } from "../../../src/cli/relay/database-address.ts";
import { runCli } from "../../support/in-process/cli.ts";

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
