/**
 * The steps on a log that ends with a gap. This gap comes from corrupt records that `proglog log repair` has
 * quarantined, and that of delayed records is in `steps.ts`. A client must pass the gap although no record follows it.
 */
import assert from "node:assert/strict";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { EXECUTABLE } from "../../../support/child-process/server.ts";
import { runBuildStep } from "../support/test-client.ts";
import type { Session, Step } from "./step.ts";
import { readPastEnd, type Servers } from "./steps.ts";

/** The offset of the record that is lost. */
const GAP = 333;
const INTACT = "intact value";
const CORRUPT = "broken value";

/** In the topics of this step, all records are lost. */
const ALL_LOST = "nothing-left";

export const END_GAP_STEPS: readonly Step<Servers>[] = [
  { name: "from the start", run: (session, servers) => readFrom(session, servers, 0) },
  { name: "from the gap", run: (session, servers) => readFrom(session, servers, GAP) },
  { name: ALL_LOST, run: (session, servers) => readFrom(session, servers, 0, 0) },
];

async function readFrom(
  session: Session,
  servers: Servers,
  offset: number,
  firstLost = GAP,
): Promise<void> {
  const expected = [...Array.from({ length: firstLost - offset }, (_, at) => offset + at), GAP + 1];
  const range = { offset, count: expected.length, endOffset: GAP + 1 };
  const records = await readPastEnd(session, servers, range);
  assert.deepEqual(
    records.map((record) => record.offset),
    expected,
  );
}

/** Creates the topics on a single server, and restarts it without their last records. */
export async function createTopicsWithEndGap(
  servers: Servers,
  topics: readonly string[],
): Promise<void> {
  const { cluster, node } = servers;
  for (const topic of topics) {
    const records = Array.from({ length: GAP + 1 }, (_, offset) => ({
      key: Buffer.from(`${offset}`),
      value: Buffer.from(offset === GAP || topic.endsWith(ALL_LOST) ? INTACT : "value"),
    }));
    await servers.create(topic, { compaction: true });
    await servers.append(topic, records);
  }
  assert.equal(await node.stop(), 0);
  for (const segment of globSync(`${node.place.dataDir}/topics/*/*.log`)) {
    writeFileSync(segment, readFileSync(segment, "latin1").replaceAll(INTACT, CORRUPT), "latin1");
  }
  await runBuildStep([EXECUTABLE, "log", "repair", node.place.dataDir, "--quarantine", "--yes"]);
  await cluster.restart(node);
  await cluster.whenSettled();
}
