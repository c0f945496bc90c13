/** Debezium copies a table of a real PostgreSQL and its changes, with the recipe of the guide. */
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { dirname } from "node:path";
import { freePort } from "../../../../support/free-port.ts";
import { Postgres } from "../../../../support/postgres.ts";
import { runBuildStep } from "../../support/test-client.ts";
import { installJars } from "../install.ts";
import { addConnector, CLI, workerConfig } from "./connect-suite.ts";
import { installFrameworks } from "./java.ts";
import { recipeSuite } from "./recipe-suite.ts";
import { readLines } from "./records.ts";

const CONNECTOR = "io.debezium:debezium-connector-postgres:3.8.0.Final";

export const DEBEZIUM_SUITE = recipeSuite(
  "debezium",

  async (run) => {
    const { proglog, programs } = run;
    const java = await installFrameworks();
    const places = { ...run, connect: `127.0.0.1:${await freePort()}` };
    const config = workerConfig("distributed.properties", places);
    appendFileSync(
      config,
      `plugin.path=${dirname(await installJars("debezium-jars", [CONNECTOR]))}\n`,
    );
    const expectEvents = (...expected: string[]) =>
      programs.eventually("the change events", async () => {
        assert.deepEqual(
          (await readLines(proglog, "shop.public.orders", "%s", ["-Z"])).map(summarize),
          expected,
        );
      });
    await withPostgres(async (port) => {
      const sql = (text: string) =>
        runBuildStep([
          "psql",
          "-X",
          `postgresql://postgres@127.0.0.1:${port}/postgres`,
          "-c",
          text,
        ]);
      await sql(
        "CREATE TABLE orders (id int PRIMARY KEY, item text); INSERT INTO orders VALUES (1, 'pear')",
      );
      programs.start("worker", java, [`${CLI}.ConnectDistributed`, config]);
      await addConnector(programs, places, "debezium", { "database.port": `${port}` });
      await expectEvents("r pear");
      await sql(
        "INSERT INTO orders VALUES (2, 'fig'); UPDATE orders SET item = 'plum' WHERE id = 1",
      );
      await sql("DELETE FROM orders WHERE id = 2");
      await expectEvents("r pear", "c fig", "u plum", "d", "tombstone");
    });
  },
);

function summarize(value: string): string {
  if (value === "NULL") return "tombstone";
  const { after, op } = JSON.parse(value);
  return after === null ? op : `${op} ${after.item}`;
}

async function withPostgres(use: (port: number) => Promise<void>): Promise<void> {
  const postgres = await Postgres.start("wal_level=logical");
  await use(postgres.port).finally(() => postgres.close());
}
