import assert from "node:assert/strict";
import { appendFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { KAFKA } from "../../../../../bench/compare/systems.ts";
import { freePort } from "../../../../support/free-port.ts";
import { installTools, type JavaPrograms } from "./java.ts";
import { findLeaders } from "./requests.ts";

/**
 * Starts one node of Apache Kafka.
 * @param settings lines of `server.properties`, which override those of the benchmarks
 * @returns its address
 */
export async function startKafka(
  programs: JavaPrograms,
  dir: string,
  settings: readonly string[] = [],
): Promise<string> {
  const java = await installTools();
  const [client, peer] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const own = { client, peer, monitor: "" };
  mkdirSync(dir);
  const args = KAFKA.configure({ dir, index: 0, own, all: [own], isSynced: false }, java);
  appendFileSync(join(dir, "server.properties"), `\n${settings.join("\n")}\n`);
  programs.start("kafka", java, args);
  await programs.eventually("Kafka", async () => {
    assert.equal((await findLeaders(client, [])).controller, client);
  });
  return client;
}
