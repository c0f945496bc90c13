import assert from "node:assert/strict";
import { statSync } from "node:fs";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { GIB, MIB } from "../../../../src/base/units.ts";
import { Node } from "../../../../src/cluster/node.ts";
import { type Task, TaskRunner } from "../../../../src/cluster/task-runner.ts";
import { diskFileSystem } from "../../../../src/platform/disk-file-system.ts";
import { SystemClock } from "../../../../src/platform/runtime.ts";
import { SimFileSystem } from "../../../../src/testing/sim-file-system.ts";
import type { TopicSettings } from "../../../../src/topics/definitions/settings.ts";
import { MemoryStore } from "../../../archive/memory-store.ts";
import { keyed } from "../../../support/keyed-records.ts";
import { makeRandom } from "../../../support/prng.ts";
import { retainedBytes as retainedNow } from "../../../support/retained.ts";
import { nodeOptions } from "../../../support/simulated/node.ts";

/** The topic has one segment of so many small records, whose index alone exceeds what a task may retain. */
export const RECORD_COUNT = 1_000_000;
const BATCH_RECORDS = 10_000;

/** Memory is measured whenever so much more has been read. */
const SAMPLED_BYTES = 8 * MIB;

/** What a run of a task has cost. */
export interface Cost {
  /** The highest growth of the heap and the buffers, without garbage. */
  readonly retainedBytes: number;
  readonly readBytes: number;
}

/** A node on a real disk, with small budgets. The tasks that it holds back run only when a test asks for it. */
export class TaskStage {
  /** All tasks of the node. */
  readonly tasks: Task[] = [];
  readonly #dir: string;
  #node: Node | undefined;
  #onRead: ((bytes: number) => Promise<void>) | undefined;

  private constructor(dir: string) {
    this.#dir = dir;
  }

  static async start(t: TestContext, held: readonly string[], hasArchive = false) {
    const stage = new TaskStage(await mkdtemp(join(tmpdir(), "proglog-tasks-")));
    t.after(async () => {
      await stage.#node?.close();
      await rm(stage.#dir, { recursive: true });
    });
    const { start } = TaskRunner.prototype;
    t.mock.method(TaskRunner.prototype, "start", function (this: TaskRunner, tasks: Task[]) {
      stage.tasks.push(...tasks);
      start.call(
        this,
        tasks.filter(({ name }) => !held.includes(name)),
      );
    });
    const store = new MemoryStore();
    const archive = { name: "memory", open: async () => store, intervalMs: 1e6, retentionMs: 1e9 };
    stage.#node = await Node.open({
      ...nodeOptions(new SimFileSystem(makeRandom(1)), 1),
      fs: stage.#watchedDisk(),
      clock: new SystemClock(),
      archive: hasArchive ? archive : "off",
      settings: {
        sync: "none",
        journalFileBytes: 4 * MIB,
        checkpointBytes: 4 * MIB,
        recentBytesMax: 0,
        decodedBytesMax: MIB,
        keyBytesMax: 2 * MIB,
        compactionKeyBytesMax: 2 * MIB,
      },
      onFailure: assert.ifError,
    });
    return stage;
  }

  get node(): Node {
    return this.#node ?? assert.fail("The node has not started");
  }

  get replica() {
    const found = this.node.work.replicas.list().find(({ entry }) => entry.name === "large");
    return found ?? assert.fail("The topic is missing");
  }

  /** Creates the topic, and closes its large segment. Most keys have one record. */
  async fill(): Promise<void> {
    const limits = { maxSegmentBytes: GIB, maxSegmentRecords: RECORD_COUNT };
    await this.node.topics.create("large", { ...limits, conflictWindowRecords: 1 });
    for (let first = 0; first <= RECORD_COUNT; first += BATCH_RECORDS) await this.append(first);
    await this.replica.checkpointer.checkpoint();
  }

  /** Appends a batch, in which only the first two records share a key. */
  async append(firstKey: number): Promise<void> {
    const records = Array.from({ length: BATCH_RECORDS }, (_, at) =>
      withKey(firstKey + Math.max(at, 1)),
    );
    await this.node.topics.topic("large").produce({ records });
  }

  async update(settings: TopicSettings): Promise<void> {
    await this.node.topics.update("large", settings, []);
  }

  /** The paths of the files in the data directory that match. */
  async files(pattern: RegExp): Promise<string[]> {
    const names = await readdir(this.#dir, { recursive: true });
    return names.filter((name) => pattern.test(name)).map((name) => join(this.#dir, name));
  }

  async bytesOf(pattern: RegExp): Promise<number> {
    // The files that a compaction has replaced are deleted in the background.
    const sizeOf = (path: string) => statSync(path, { throwIfNoEntry: false })?.size ?? 0;
    return (await this.files(pattern)).reduce((sum, path) => sum + sizeOf(path), 0);
  }

  /** Runs all tasks of that name once. */
  async run(name: string): Promise<void> {
    for (const task of this.tasks) if (task.name === name) await task.run();
  }

  /** @param work the name of a task, or any other work of the node */
  async measure(work: string | (() => Promise<unknown>)): Promise<Cost> {
    const before = await retainedNow();
    let [retainedBytes, readBytes, dueBytes] = [0, 0, 0];
    this.#onRead = async (bytes) => {
      readBytes += bytes;
      if (readBytes < dueBytes) return;
      dueBytes = readBytes + SAMPLED_BYTES;
      retainedBytes = Math.max(retainedBytes, (await retainedNow()) - before);
    };
    await (typeof work === "string" ? this.run(work) : work());
    this.#onRead = undefined;
    return { retainedBytes, readBytes };
  }

  #watchedDisk() {
    const fs = diskFileSystem(this.#dir);
    const open = fs.open.bind(fs);
    fs.open = async (path, options) => {
      const file = await open(path, options);
      const read = file.read.bind(file);
      file.read = async (target, at) => {
        const count = await read(target, at);
        await this.#onRead?.(count);
        return count;
      };
      return file;
    };
    return fs;
  }
}

const TEMPLATE = keyed("1234", "");

/** Encoding each record would take most of the test's time. */
function withKey(number: number): Uint8Array {
  const record = Buffer.from(TEMPLATE);
  record.writeUInt32BE(number, record.indexOf("1234"));
  return record;
}
