// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { makeRandom } from "../../support/prng.ts";

// Goal: a server that is killed while it compacts loses no key and brings back no deleted one. Method: the real
// executable, writers that update and delete their keys, kill -9 at random moments, then read everything and compare.
const KILLS = Number(process.env["KILLS"] ?? 6);
const SEED = Number(process.env["SEED"] ?? 1);
const WRITERS = 4;
/** Of a writer, between two records. They are large, so that there is much to compact. */
const PACE_MS = 5;
const VALUE_BYTES = 3_000;
const COMPACTION_MS_MAX = 60_000;
const KEYS = 10;
/** Small, so that compaction finds many segments, and looks for work all the time. */
const FLAGS = [
  "--journal-file-bytes",
  "1MiB",
  "--checkpoint-bytes",
  "1MiB",
  "--retention-interval",
  "1s",
];

/** The last thing that was done to a key, by its number; later ones may have been done without an answer. */
interface Last {
  readonly number: number;
  readonly isDeletion: boolean;
}

let dir = "";
before(() => {
  dir = makeDirectory("compaction");
});
after(() => removeDirectory(dir));

test(`compacted keys survive ${KILLS} kills, and deleted ones stay away (seed ${SEED})`, async () => {
  const random = makeRandom(SEED);
  const acknowledged = new Map<string, Last>();
  const tried = new Map<string, Last[]>();
  let number = 0;
  let server = await ServerProcess.start(dir, { flags: FLAGS });
  const settings = {
    compaction: true,
    maxSegmentBytes: 65_536,
    conflictWindowRecords: 1,
    compactionMaxLag: { seconds: 1n, nanos: 0 },
    deletionRetention: { seconds: 0n, nanos: 0 },
  };
  await server.clients().topics.createTopic({ topic: "t", settings });
  for (let kill = 0; kill < KILLS; kill += 1) {
    let isStopped = false;
    const { log } = server.clients();
    const writers = Array.from({ length: WRITERS }, async (_, writer) => {
      while (!isStopped) {
        number += 1;
        const key = `${writer}-${Math.floor(random() * KEYS)}`;
        const last = { number, isDeletion: random() < 0.2 };
        const value = Buffer.from(last.isDeletion ? "" : `${number} ${"x".repeat(VALUE_BYTES)}`);
        const record = { key: Buffer.from(key), value, deletion: last.isDeletion };
        tried.set(key, [...(tried.get(key) ?? []), last]);
        const isDone = await log.produce({ topic: "t", records: [record] }).then(
          () => true,
          () => false,
        );
        if (!isDone) return;
        acknowledged.set(key, last);
        tried.set(key, []);
        await pause(PACE_MS);
      }
    });
    await pause(1_000 + random() * 1_000);
    await server.kill();
    isStopped = true;
    await Promise.all(writers);
    server = await ServerProcess.start(dir, { flags: FLAGS });
    const found = await readKeys(server);
    for (const [key, last] of acknowledged) {
      const possible = [last, ...(tried.get(key) ?? [])];
      const value = found.get(key);
      const isThere = possible.some((one) =>
        one.isDeletion ? value === undefined : value === one.number,
      );
      assert(isThere, `${key} is ${value}, wanted one of ${JSON.stringify(possible)}`);
    }
  }
  const { topics } = server.clients();
  await eventually(
    "compaction",
    async () => {
      const { status } = await topics.getTopic({ topic: "t" });
      return (status?.compaction?.removedRecords ?? 0n) > 0n || undefined;
    },
    { deadlineMs: COMPACTION_MS_MAX },
  );
  assert.equal(await server.stop(), 0, server.errors);
});

/** The latest number of each key that is not deleted, page by page as a client reads it. */
async function readKeys(server: ServerProcess): Promise<ReadonlyMap<string, number>> {
  const { log } = server.clients();
  const found = new Map<string, number>();
  let cleanOffset = 0n;
  for (let offset = 0n; ;) {
    const start = { case: "offset" as const, value: offset };
    const answer = await log.consume({ topic: "t", start, cleanOffset, maxRecords: 100 });
    if (answer.records.length === 0) return found;
    for (const { record } of answer.records) {
      const key = Buffer.from(record?.key ?? []).toString();
      if (record?.deletion === true) found.delete(key);
      else found.set(key, Number.parseInt(Buffer.from(record?.value ?? []).toString(), 10));
    }
    offset = answer.resumeOffset;
    cleanOffset = answer.cleanOffset;
  }
}
