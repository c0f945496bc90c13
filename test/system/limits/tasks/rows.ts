import assert from "node:assert/strict";
import { open, readFile, truncate } from "node:fs/promises";
import { KIB, MIB } from "../../../../src/base/units.ts";
import { KEY_INDEX_ON } from "../../../../src/topics/definitions/settings.ts";
import { type Cost, RECORD_COUNT, type TaskStage } from "./stage.ts";

/** A run of a task on a large segment. The rows share their topic, so each finds what the previous one has left. */
interface TaskRow {
  readonly task: string;
  readonly what: string;
  /** Gives the task work. @returns a check that it has done that work */
  prepare(stage: TaskStage): Promise<(cost: Cost) => void | Promise<void>>;
}

const SCRUB = "check files for corruption";
const SPARSE_INDEX = /0{20}\.\d+\.idx$/;

/** The check counts every read for its pace. Without damage, it reads each file about once. */
function scrubRow(what: string, harm?: (stage: TaskStage) => Promise<() => Promise<void>>) {
  const prepare: TaskRow["prepare"] = async (stage) => {
    await stage.replica.checkpointer.checkpoint();
    const checkRepair = await harm?.(stage);
    const { damage } = stage.node.work;
    const before = damage.scrubbedBytes;
    const fileBytes = await stage.bytesOf(/\.(log|idx|keys|wal)$|checkpoint$/);
    return async ({ readBytes }) => {
      await checkRepair?.();
      const counted = damage.scrubbedBytes - before;
      // The margin is for `node.json`, and for the reads that find the extent of damage.
      const uncounted = readBytes - counted;
      assert.ok(uncounted < (harm ? 2 * MIB : 4 * KIB), `${uncounted} bytes were not counted`);
      assert.ok(
        readBytes < (harm ? 3 : 1.1) * fileBytes,
        `${readBytes} bytes were read of ${fileBytes}`,
      );
      if (harm !== undefined) return;
      assert.ok(readBytes > (await stage.bytesOf(/\.(log|idx|keys)$/)), "some files were not read");
      assert.equal(damage.found, 0);
    };
  };
  return { task: SCRUB, what, prepare };
}

async function only(stage: TaskStage, pattern: RegExp): Promise<string> {
  const [path, ...others] = await stage.files(
    new RegExp(`/${stage.replica.entry.id}/${pattern.source}`),
  );
  assert.deepEqual(others, []);
  return path ?? assert.fail(`No file matches ${pattern}`);
}

function emptying(pattern: RegExp) {
  return async (stage: TaskStage) => {
    const path = await only(stage, pattern);
    const sound = await readFile(path);
    await truncate(path);
    return async () => assert.ok(sound.equals(await readFile(path)), "the index differs");
  };
}

/** Makes the first frame claim nearly the whole store. */
async function corruptLength(stage: TaskStage): Promise<() => Promise<void>> {
  const file = await open(await only(stage, /0{20}\.\d+\.log$/), "r+");
  const length = Buffer.alloc(8);
  length.writeUInt32LE((await file.stat()).size - 100);
  const { buffer: sound } = await file.read(Buffer.alloc(8), 0, 8, 0);
  await file.write(length, 0, 8, 0);
  return async () => {
    await file.write(sound, 0, 8, 0);
    await file.close();
    assert.equal(stage.node.work.damage.found, 1);
  };
}

export const TASK_ROWS: readonly TaskRow[] = [
  {
    task: "index keys",
    what: "a key for each record",
    async prepare(stage) {
      await stage.update({ keyIndex: KEY_INDEX_ON });
      return async () => assert.ok((await stage.bytesOf(/\.keys$/)) > RECORD_COUNT);
    },
  },
  scrubRow("a dense segment, key files and the journal"),
  scrubRow("a dense segment without an index", emptying(/0{20}\.idx$/)),
  {
    task: "plan compaction",
    what: "a topic that was never compacted",
    async prepare(stage) {
      await stage.update({ compaction: 1, compactionMinLagMs: 0, compactionMaxLagMs: 1_000 });
      return () => assert.ok(stage.replica.machine.state.compaction.endOffset >= RECORD_COUNT);
    },
  },
  {
    task: "compact topics",
    what: "more keys than fit into memory",
    prepare: async (stage) => () =>
      assert.ok(stage.replica.machine.compactor.done.removedRecords > 0),
  },
  scrubRow("a sparse segment"),
  scrubRow("a sparse segment without an index", emptying(SPARSE_INDEX)),
  scrubRow("a sparse segment with a corrupt length", corruptLength),
  {
    task: "compress segments",
    what: "a sparse segment",
    async prepare(stage) {
      await stage.update({ compression: 1 });
      const sizeOf = () => stage.replica.machine.segments()[0]?.diskBytes ?? Number.NaN;
      const before = sizeOf();
      return () => assert.ok(sizeOf() < before / 2);
    },
  },
  {
    task: "apply retention",
    what: "a limit that the large segment exceeds",
    async prepare(stage) {
      await stage.update({ compaction: 0, retentionBytes: 64 * KIB });
      await stage.append(0);
      return () => assert.ok(stage.replica.machine.state.startOffset > 0);
    },
  },
];
