/* Checks of single replicas. No call of the API shows what their files have, and a linearizable read reaches only one. */

import type { LocalReplica } from "../../../../../src/cluster/replicas/reconciler.ts";
import { topicDir } from "../../../../../src/storage/layout.ts";
import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import type { PartitionReader } from "../../../../../src/topics/reading/reader.ts";
import type { ActorContext } from "../actor-context.ts";
import {
  describe,
  type Entry,
  type Erased,
  isErasing,
  RECORD_IDS,
  type TopicHistory,
} from "../history.ts";
import { erasureOf } from "./applied-erasure.ts";

export const FILES_CHECKED = "keys: erased record missing from a replica's files";
export const FILTER_CHECKED = "keys: erased record hidden although a replica's files have it";

const LIMITS = { recordsMax: 10_000, bytesMax: 2 ** 24 };

/** The records, and the copies of delayed ones, that an erasure removes. A trimmed tombstone erases nothing. */
function erasedOf(
  topic: TopicHistory,
  { erasedTo, markedTo, unmarkedTo, postponed }: Erased,
): Entry[] {
  const tombstones = topic
    .between(Math.max(topic.now.firstOffset, topic.plainlyCompactedTo), erasedTo)
    .filter((one) => isErasing(one, unmarkedTo, markedTo) && !postponed.includes(one.offset));
  const lastOffsets = new Map(tombstones.map(({ key, offset }) => [key, offset]));
  return [...topic.entries.all, ...topic.copies.all].filter(
    ({ key, offset, originalOffset = offset }) => originalOffset < (lastOffsets.get(key) ?? 0),
  );
}

async function offsetsOf({ machine: { state } }: LocalReplica, reader: PartitionReader) {
  const offsets = new Set<number>();
  for (let at = state.startOffset, endOffset = state.nextOffset; at < endOffset;) {
    const run = await reader.readKept(at, { ...LIMITS, endOffset });
    for (const offset of run?.offsets.slice(0, run.count) ?? []) offsets.add(offset);
    at = Math.max(run?.resumeOffset ?? endOffset, state.startOffset);
  }
  return offsets;
}

type Files = readonly (readonly [path: string, bytes: Buffer])[];

function filesOf({ disk }: Machine, topic?: TopicHistory): Files {
  const dir = topic ? `${topicDir(topic.id)}/` : "";
  const files = [...disk.dump()].filter(([path]) => path.startsWith(dir));
  return files.map(([path, bytes]) => [path, Buffer.from(bytes)]);
}

function pathOf({ content }: Entry, files: Files): string | undefined {
  if (content.match(RECORD_IDS)?.[0] !== content) return undefined;
  return files.find(([, bytes]) =>
    bytes.includes(String.fromCharCode(content.length) + content),
  )?.[0];
}

/** Names a file of any server that has the record uncompressed. Without a topic, it searches the journals too. */
export function findInFiles(
  world: ActorContext,
  entry: Entry,
  topic?: TopicHistory,
): string | undefined {
  for (const machine of world.cluster.machines) {
    const path = pathOf(entry, filesOf(machine, topic));
    if (path !== undefined) return `${path} on ${machine.name}`;
  }
  return undefined;
}

/** No replica's files have what that erasure removes. Call it only without faults. */
export async function checkFiles(
  world: ActorContext,
  topic: TopicHistory,
  erasure: Erased,
): Promise<void> {
  const { cluster } = world;
  const erased = erasedOf(topic, erasure);
  for (const machine of erased.length > 0 ? cluster.machines : []) {
    const replica = cluster.nodeOf(machine)?.work.replicas.get(topic.id);
    if (replica === undefined) continue;
    // The reader also finds compressed records, and the search also finds trimmed ones and replaced files.
    const files = filesOf(machine, topic);
    const offsets = await offsetsOf(replica, replica.machine.unfiltered);
    const kept = erased.find((one) => offsets.has(one.offset) || pathOf(one, files));
    if (kept === undefined) world.count(FILES_CHECKED);
    else
      world.report(
        `The files of ${topic} on ${machine.name} still have the erased ${describe(kept)}`,
      );
  }
}

/** Each replica hides what it has erased, wherever a repair, a copy, a restore or a restart has left those records. */
export async function checkReplicas(world: ActorContext, topic: TopicHistory): Promise<void> {
  const { cluster } = world;
  for (const machine of cluster.machines) {
    const replica = cluster.nodeOf(machine)?.work.replicas.get(topic.id);
    if (replica === undefined || replica.machine.state.isRestoring) continue;
    const { state, uncommitted, unfiltered } = replica.machine;
    const erased = erasedOf(topic, erasureOf(state));
    if (erased.length === 0) continue;
    const reading = Promise.all([offsetsOf(replica, uncommitted), offsetsOf(replica, unfiltered)]);
    // The replica may be closed or crash meanwhile. The readers of the API report any other failure.
    const result = await Promise.race([reading.catch(() => {}), world.sleep(1_000)]);
    if (!result) continue;
    const [shown, stored] = result;
    const returned = erased.find(({ offset }) => shown.has(offset));
    if (returned !== undefined)
      world.report(
        `The replica of ${topic} on ${machine.name} returns the erased ${describe(returned)}`,
      );
    else if (erased.some(({ offset }) => stored.has(offset))) world.count(FILTER_CHECKED);
  }
}
