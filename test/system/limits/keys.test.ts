// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeText } from "../../../src/base/bytes.ts";
import { ERASE_ON } from "../../../src/base/setting-definitions.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { PARTITIONED_BY_CLIENT } from "../../../src/topics/definitions/settings.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import { TaskStage } from "./tasks/stage.ts";

// The limits matrix for the key index. Each row has more keys than the stage's budget, and too few for a regular key file.

/** It includes the stage's budgets for keys. A partition also keeps its open segment, and the names of its files. */
const RETAINED_BYTES_MAX = 8 * MIB;
const PARTITION_BYTES = 12 * KIB;

/** What a list without results may read of a partition: a few leaves, or records that are not worth a file. */
const LISTED_BYTES_MAX = 96 * KIB;

const INDEX = "index keys";
const BATCH_RECORDS = 1_000;

const ROWS = [
  { partitions: 1, recordCount: 30_000, keyBytes: 1_000, deletion: true },
  { partitions: 32, recordCount: 3_000, keyBytes: 200, deletion: false },
  { partitions: 1_024, recordCount: 160, keyBytes: 200, deletion: false },
];

type Row = (typeof ROWS)[number];

async function fill(stage: TaskStage, { partitions, recordCount, keyBytes, deletion }: Row) {
  const { topics, work } = stage.node;
  const settings = deletion
    ? { eraseDeletedKeys: ERASE_ON }
    : { partitioning: PARTITIONED_BY_CLIENT };
  await topics.create("large", { partitions, ...settings });
  const replicas = work.replicas.list().filter(({ entry }) => entry.name.startsWith("large"));
  assert.equal(replicas.length, partitions);
  for (let first = 0; first < recordCount; first += BATCH_RECORDS) {
    const length = Math.min(BATCH_RECORDS, recordCount - first);
    const keyOf = (at: number) => encodeText(`${first + at}`.padEnd(keyBytes, "x"));
    const records = Array.from({ length }, (_, at) => ({ key: keyOf(at), deletion }));
    const batch = { records: encodeRecords(records) };
    await Promise.all(replicas.map(({ handle }) => handle.produce(batch)));
  }
  await Promise.all(replicas.map(({ handle }) => handle.indexKeys()));
  return async () => {
    const selector = { key: encodeText("none/"), isPrefix: true, latestBefore: recordCount };
    const list = async ({ handle }: (typeof replicas)[number]) => {
      for (let before = recordCount; before > 0;) {
        const limits = { recordsMax: 100, bytesMax: MIB };
        const run = await handle.select(selector).readBack(before, limits);
        assert.equal(run.count, 0);
        before = run.resumeOffset;
      }
    };
    await Promise.all(replicas.map(list));
    await Promise.all(replicas.map(({ machine }) => machine.keys.idle()));
  };
}

for (const row of ROWS) {
  const { partitions, keyBytes, deletion } = row;
  const what = `${partitions} × ${row.recordCount} ${deletion ? "tombstones" : "keys"} of ${keyBytes} bytes`;
  for (const builder of ["the background", "a list"]) {
    test(`${what} stay within the memory when ${builder} indexes them`, async (t) => {
      const stage = await TaskStage.start(t, [INDEX, "plan compaction", "compact topics"]);
      const listAll = await fill(stage, row);
      const built = await stage.measure(builder === "a list" ? listAll : INDEX);
      await listAll();
      const listed = await stage.measure(listAll);
      t.diagnostic(JSON.stringify({ built, listed }));
      const bytesMax = RETAINED_BYTES_MAX + partitions * PARTITION_BYTES;
      for (const { retainedBytes } of [built, listed])
        assert.ok(retainedBytes < bytesMax, `it retained ${retainedBytes} bytes`);
      assert.ok(listed.readBytes < partitions * LISTED_BYTES_MAX, `it read ${listed.readBytes}`);
    });
  }
}
