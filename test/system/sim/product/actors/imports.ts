import { topicDir } from "../../../../../src/storage/layout.ts";
import { makeRandom } from "../../../../../src/testing/random.ts";
import { SimFileSystem } from "../../../../../src/testing/sim-file-system.ts";
import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import type { ActorContext, Feature } from "../actor-context.ts";
import type { Host } from "../cluster.ts";
import { type CommandResult, proglog } from "../command-line.ts";
import { findDifference, latestByKey } from "../compare.ts";
import { describe, type Entry, type Moment, type TopicHistory } from "../history.ts";
import { simulateDirectory } from "../process.ts";
import { createTopic, STANDING_TOPICS, STREAM_TOPIC, tidyTopics } from "../topics.ts";
import { STATE_PREFIX } from "./streams.ts";

/** The directory of a topic on a server that was stopped cleanly. */
interface StoppedReplica extends Pick<Moment, "firstOffset" | "nextOffset"> {
  readonly files: ReadonlyMap<string, Uint8Array>;
  /** The first offset when the stop began. A trim that a follower applies during the stop may be only in its journal. */
  readonly earliestOffset: number;
}

/** Stops a server, and runs `proglog log import` on the directory of one of its topics. */
export const IMPORTS: Feature = {
  counts: [
    "import",
    "import of a compacted topic",
    "import of streams",
    "import into a partitioned topic",
  ],
  create(world) {
    const host = world.cluster.addHost("import");
    const admin = host.services(world.cluster.administratorToken);

    const importTopic = async () => {
      const like =
        [STREAM_TOPIC, "accounts"][world.ledger.imported.size % 3] ?? world.pick(STANDING_TOPICS);
      const usable = world.witness.usableNamed(like);
      const source = usable.length > 0 ? world.pick(usable) : undefined;
      const replica = source && (await stopReplica(world, source));
      if (source === undefined || replica === undefined) return;
      const name = `imported-${world.ledger.imported.size + 1}`;
      world.ledger.imported.add(name);
      await createTopic(world, admin, name, like);
      const { exitCode } = await runImport(world, host, replica.files, name);
      const [topic] = world.witness.named(name);
      if (exitCode === 0 && topic !== undefined) {
        const difference = findImportDifference(source, replica, topic);
        if (difference !== undefined)
          world.report(
            `${topic} differs from ${source}, from which it was imported: ${difference}`,
          );
        for (const one of topic.siblings) await world.inspect(one);
        if (topic.siblings.some(({ now }) => now.nextOffset > now.firstOffset)) {
          world.count("import");
          if (topic.partition !== undefined) world.count("import into a partitioned topic");
          if (source.isCompacted) world.count("import of a compacted topic");
          if (like === STREAM_TOPIC) world.count("import of streams");
        }
        if (like === STREAM_TOPIC) await world.useCopy(name, like);
      }
      await tidyTopics(world, admin);
    };

    return { run: () => world.repeat(6_000, 20_000, () => world.operators.run(importTopic)) };
  },
};

/** Imports the files of a topic's directory. Only one import may run at a time. */
export async function runImport(
  world: ActorContext,
  host: Host,
  files: ReadonlyMap<string, Uint8Array>,
  name: string,
): Promise<CommandResult> {
  const undo = simulateDirectory(SimFileSystem.fromDump(makeRandom(1), files));
  // Before it connects, the command asks the real file system whether the directory exists.
  const opened = Promise.withResolvers<void>();
  world.realWork = opened.promise;
  try {
    const words = ["log", "import", import.meta.dirname, name];
    return await proglog(world, host, words, { onConnect: opened.resolve });
  } finally {
    opened.resolve();
    undo();
  }
}

/**
 * Stops a server and starts it again.
 * @returns the files that each partition had in between, by its ID; undefined when the server did not stop cleanly
 */
export async function restartCleanly(machine: Machine) {
  const { life } = machine;
  if (life?.server === undefined) return undefined;
  const isClean = await Promise.race([
    life.server.close().then(
      () => true,
      () => false,
    ),
    life.over.then(() => false),
  ]);
  if (!isClean || machine.life !== life) return undefined;
  const dump = [...machine.disk.dump()];
  machine.kill();
  machine.start();
  return (id: number): ReadonlyMap<string, Uint8Array> => {
    const dir = `${topicDir(id)}/`;
    const own = dump.filter(([path]) => path.startsWith(dir));
    return new Map(own.map(([path, bytes]) => [path.slice(dir.length), bytes]));
  };
}

async function stopReplica(
  world: ActorContext,
  { id }: TopicHistory,
): Promise<StoppedReplica | undefined> {
  const machine = world.pick(world.cluster.machines);
  const state = world.cluster.nodeOf(machine)?.work.replicas.get(id)?.machine.state;
  if (state === undefined || state.isRestoring) return undefined;
  const earliestOffset = state.startOffset;
  const files = (await restartCleanly(machine))?.(id);
  return (
    files && {
      files,
      earliestOffset,
      firstOffset: state.startOffset,
      nextOffset: state.stableOffset,
    }
  );
}

/** The import has the replica's records, in order within each partition, with new offsets and times. Reads check the state of streams. */
function findImportDifference(
  source: TopicHistory,
  replica: StoppedReplica,
  imported: TopicHistory,
): string | undefined {
  const { earliestOffset, firstOffset, nextOffset: endOffset } = replica;
  const originals = source.between(earliestOffset, endOffset);
  const isState = ({ key }: Entry) => key.startsWith(STATE_PREFIX);
  const matched = originals.filter(isState);
  for (const partition of imported.siblings) {
    // All tombstones of a stream look alike. Compaction removes the earlier ones first, so match from the end.
    let end = endOffset;
    for (const entry of partition.between(0, partition.now.nextOffset).toReversed()) {
      if (isState(entry) || entry.cause === "expiry") continue;
      const original = originals.findLast(
        (one) => one.offset < end && one.content === entry.content && one.key === entry.key,
      );
      if (original === undefined)
        return `the source does not have ${describe(entry)} before offset ${end}`;
      matched.push({ ...entry, offset: original.offset, timeUs: original.timeUs });
      end = original.offset;
    }
  }
  const kept = matched.filter(({ offset }) => offset >= firstOffset);
  const offsets = new Set(kept.map(({ offset }) => offset));
  // An import leaves out the canceled jobs, and the histories of deleted keys even before their erasure.
  const isDropped = (one: Entry) => source.mayBeCanceled(one) || source.mayBeHidden(one);
  const all = source.between(firstOffset, endOffset);
  const latest = latestByKey(all);
  // Once its tombstone has left, the history of a key must count as removed, and not as dropped.
  const hasLeft = ({ key }: Entry) => {
    const last = latest.get(key);
    return last !== undefined && !offsets.has(last.offset) && source.mayHaveLeft(last);
  };
  kept.push(...all.filter((one) => !offsets.has(one.offset) && isDropped(one) && !hasLeft(one)));
  kept.sort((left, right) => left.offset - right.offset);
  return findDifference(source, kept, { firstOffset, endOffset, isStored: true });
}
