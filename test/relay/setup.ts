import assert from "node:assert/strict";
import { after, before, type TestContext } from "node:test";
import { createTableSql } from "../../src/relay/schema.ts";
import { CliProcess } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { Postgres } from "../support/postgres.ts";

/** Starts both servers for a file. @returns a function that gives a test an empty table, and a topic of its own */
export function withServers() {
  let postgres: Postgres;
  let server: LocalServer;
  let dir: string;
  let testCount = 0;
  before(async () => {
    dir = makeDirectory();
    postgres = await Postgres.start("fsync=off");
    server = await LocalServer.start(dir);
  });
  after(async () => {
    await postgres.close();
    await server.stop();
    removeDirectory(dir);
  });

  async function run(line: string): Promise<string> {
    const { code, stdout, stderr } = await server.run(line.split(" "));
    assert.equal(code, 0, stderr);
    return stdout.toString("latin1").trimEnd();
  }

  return async (t: TestContext, topicFlags = "") => {
    const topic = `topic-${++testCount}`;
    const sql = (text: string) => postgres.query(text);
    const recreate = () =>
      sql(`DROP TABLE IF EXISTS proglog_outbox; ${createTableSql("proglog_outbox")}`);
    await recreate();
    await run(`topic create ${topic} ${topicFlags}`.trim());
    const count = async (where: string) =>
      Number((await sql(`SELECT count(*) FROM proglog_outbox WHERE ${where}`))[0]?.["count"]);
    /** The key and the value are SQL expressions, in which `n` counts from 1. */
    const insertSql = (key: string, value: string, rows = 1, to = topic) =>
      `INSERT INTO proglog_outbox (topic, key, value)
       SELECT '${to}', ${key}, ${value} FROM generate_series(1, ${rows}) n`;
    return {
      ...{ postgres, server, dir, topic, sql, run, recreate, insertSql },
      insert: (...args: Parameters<typeof insertSql>) => sql(insertSql(...args)),
      untilRows: (is: number, where = "true") =>
        eventually(`the rows with ${where}`, () => count(where), { is }),
      values: async (of = topic) => (await run(`consume ${of}`)).split("\n"),
      start(args = [postgres.url()], env: Record<string, string> = {}) {
        const relay = new CliProcess(["relay", ...args], {
          PROGLOG_SERVER: server.address,
          ...env,
        });
        const end = (signal: NodeJS.Signals) => {
          relay.child.kill(signal);
          return relay.ended;
        };
        t.after(() => end("SIGKILL"));
        const says = (text: RegExp) => relay.until(() => text.test(relay.stderr));
        return Object.assign(relay, { says, stop: () => end("SIGTERM") });
      },
    };
  };
}
