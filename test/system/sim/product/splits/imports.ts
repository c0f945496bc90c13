import assert from "node:assert/strict";
import { createAdmin } from "proglog/admin";
import { ImportTopic } from "../../../../../src/cli/import/topic.ts";
import { splitCountOf } from "../../../../../src/topics/state/splits.ts";
import { restartCleanly, runImport } from "../actors/imports.ts";
import { replace } from "../process.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";
import {
  assertBeginning,
  atEachSplit,
  historiesOf,
  insistOnDeletion,
  partitionOf,
  readEntries,
} from "./histories.ts";
import { inOwnSplitTopics } from "./splitter.ts";
import { insistOn } from "./topics.ts";

const SOURCE = `${UNWATCHED_PREFIX}split-imported`;
const PARTITIONS = [1, 2, 4];
const KEYS = Array.from({ length: 12 }, (_, at) => `imports/${at}`);

const COUNTS = {
  compared: "split: import compared",
  foreign: "split: import left out foreign records",
  interrupted: "split: target of an import split",
  intoSplit: "split: import into a split topic",
};

/** The directory of a partition on a server that was stopped cleanly. */
interface Directory {
  readonly files: ReadonlyMap<string, Uint8Array>;
  readonly partition: number;
  /** The number of partitions that its state has. */
  readonly count: number;
  readonly nextOffset: number;
}

/**
 * Stops a server during each split, and imports one of its partitions into a topic that may be split before or meanwhile. An import has exactly the
 * records that belong to its partition. One that fails has the beginning of each key's history.
 */
export const SPLIT_IMPORTS = inOwnSplitTopics(
  Object.values(COUNTS),
  { [SOURCE]: PARTITIONS },
  (world) => {
    const { cluster } = world;
    const host = cluster.addHost("imports");
    const log = cluster.addHost("imported-application").connect(cluster.administratorToken);
    const admin = createAdmin(log);
    const imports: Promise<void>[] = [];
    let [sentCount, importCount] = [0, 0];

    const append = async () => {
      const record = { key: world.pick(KEYS), value: `${sentCount++}` };
      await world.attempt(() => log.topic(SOURCE).append(record));
    };

    const stopAndImport = async () => {
      const machine = world.pick(cluster.machines);
      const work = cluster.nodeOf(machine)?.work;
      const replicas = (work?.catalogue.state.partitionsOf(SOURCE) ?? []).flatMap(
        ({ id }, partition) => {
          const state = work?.replicas.get(id)?.machine.state;
          return state === undefined ? [] : { id, partition, state };
        },
      );
      // A child that waits for a snapshot has no records yet.
      const usable = replicas.filter(({ state }) => state.stableOffset > 0);
      if (usable.length === 0) return "no replica is running";
      world.trace(`stop ${machine.name} for an import`);
      const filesOf = await restartCleanly(machine);
      if (filesOf === undefined) return "the server has crashed";
      const { id, partition, state } = world.pick(usable);
      const [count, nextOffset] = [splitCountOf(state.lineage), state.stableOffset];
      const step = () => importDirectory({ files: filesOf(id), partition, count, nextOffset });
      const importing = world.operators.run(() => world.insist(`import ${SOURCE}`, step));
      world.spawn(importing);
      imports.push(importing);
      return undefined;
    };

    const importDirectory = async ({ files, partition, count, nextOffset }: Directory) => {
      const name = `${SOURCE}-${++importCount}`;
      await insistOn(world, `create ${name}`, () => admin.createTopic(name, { ifExists: "keep" }));
      const split = () => insistOn(world, `split ${name}`, () => admin.addPartitions(name, 2));
      const isSplitFirst = world.chance(0.5);
      if (isSplitFirst) await split();
      // These imports are too short for a split to fall into them by chance.
      const { finish } = ImportTopic.prototype;
      const isInterrupted = !isSplitFirst && world.chance(0.5);
      const undo = replace(ImportTopic.prototype, {
        async finish(this: ImportTopic, nowUs?: number) {
          if (isInterrupted) await split().then(() => world.count(COUNTS.interrupted));
          return await finish.call(this, nowUs);
        },
      });
      const { exitCode, messages } = await runImport(world, host, files, name).finally(undo);
      const imported = await readEntries(world, log.topic(name));
      const expected = (await readEntries(world, log.topic(SOURCE))).filter(
        ({ key, offset }) => partitionOf(key, count) === partition && offset < nextOffset,
      );
      const what = `The import of partition ${partition} of ${count} (${messages})`;
      assertBeginning(imported, expected, what);
      await insistOnDeletion(world, admin, name);
      if (exitCode !== 0) return messages;
      assert.deepEqual(historiesOf(imported), historiesOf(expected), `${what} lacks records`);
      world.count(COUNTS.compared);
      if (isSplitFirst) world.count(COUNTS.intoSplit);
      if (messages.includes("a split has given to other partitions")) world.count(COUNTS.foreign);
      return undefined;
    };

    return {
      async prepare() {
        await Promise.all([...KEYS, ...KEYS].map(append));
      },
      async run() {
        await Promise.all([
          world.repeat(200, 1_000, append),
          atEachSplit(world, SOURCE, PARTITIONS, async () => {
            await world.sleep(0, world.pick([50, 500]));
            await world.insist("stop a server", async () => {
              await world.beforeServerFault;
              return await stopAndImport();
            });
          }),
        ]);
        await Promise.all(imports);
      },
    };
  },
);
