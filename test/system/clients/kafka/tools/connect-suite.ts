/** Kafka Connect copies a file to a topic and back, with the recipes of the guide. */
import assert from "node:assert/strict";
import { appendFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../../../support/free-port.ts";
import { withServers } from "../servers.ts";
import type { Suite } from "../suite.ts";
import { installFrameworks, JavaPrograms } from "./java.ts";
import { type Places, recipe, writeRecipe } from "./recipes.ts";
import { numbered } from "./records.ts";

export const CLI = "org.apache.kafka.connect.cli";
const LINE_COUNT = 1_000;
/** Skips the scan of all jars for plugins, which takes most of a worker's start-up time. */
const QUICK_START = "plugin.discovery=service_load\n";

export const CONNECT_SUITE: Suite = {
  sizes: [1, 3],
  async run(run) {
    if (run.size === 1) await run.check("standalone", standalone);
    else await run.check("distributed, with a restart", distributed);
  },
};

async function standalone(): Promise<void> {
  const java = await installFrameworks();
  await withConnect(
    { size: 1, flags: ["--kafka-auto-create-partitions", "1"] },
    async (programs, places) => {
      const connectors = ["source", "sink"].map((name) =>
        writeRecipe(`${name}.properties`, places),
      );
      const config = workerConfig("standalone.properties", places);
      programs.start("worker", java, [`${CLI}.ConnectStandalone`, config, ...connectors]);
      await copyLines(programs, places, "first");
    },
  );
}

async function distributed(): Promise<void> {
  const java = await installFrameworks();
  await withConnect({ size: 3 }, async (programs, places) => {
    const config = workerConfig("distributed.properties", places);
    const worker = programs.start("worker", java, [`${CLI}.ConnectDistributed`, config]);
    for (const name of ["source", "sink"]) await addConnector(programs, places, name);
    await copyLines(programs, places, "first");

    // A worker has no files of its own. If the servers lost a configuration or an offset, lines are missing or repeated.
    await worker.kill("SIGTERM");
    worker.launch();
    await copyLines(programs, places, "second");
  });
}

/** Adds the connector of the recipe `NAME.json` to a distributed worker. */
export function addConnector(
  programs: JavaPrograms,
  places: Places,
  name: string,
  overrides: Readonly<Record<string, string>> = {},
): Promise<void> {
  return programs.eventually(`the creation of the connector ${name}`, async () => {
    const response = await fetch(`http://${places.connect}/connectors/${name}/config`, {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ ...JSON.parse(recipe(`${name}.json`, places)), ...overrides }),
    });
    assert.ok(response.ok, await response.text());
  });
}

function withConnect(
  options: { readonly size: number; readonly flags?: readonly string[] },
  use: (programs: JavaPrograms, places: Places) => Promise<void>,
): Promise<void> {
  return withServers("connect", options, async ({ dir }, proglog) => {
    const places = { dir, proglog, connect: `127.0.0.1:${await freePort()}` };
    await JavaPrograms.during(dir, (programs) => use(programs, places));
  });
}

export function workerConfig(name: string, places: Places): string {
  const path = writeRecipe(name, places);
  appendFileSync(path, QUICK_START);
  return path;
}

/** Adds lines to the input, and waits until the output equals the whole input. */
async function copyLines(programs: JavaPrograms, { dir }: Places, label: string): Promise<void> {
  const [input, output] = [join(dir, "in.txt"), join(dir, "out.txt")];
  appendFileSync(input, numbered(LINE_COUNT, (index) => `${label} ${index}\n`).join(""));
  await programs.eventually(`the ${label} lines`, async () => {
    assert.equal(readFileSync(output, "utf8"), readFileSync(input, "utf8"));
  });
}
