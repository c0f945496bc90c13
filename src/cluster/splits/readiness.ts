/* Checks that a split can finish, before it begins: nothing can undo it (ADR 109). */

import { ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { serverName } from "../../base/server-names.ts";
import { KIB, printRoundedSize } from "../../base/units.ts";
import { withDeadline } from "../../base/wait.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { hasHardLinks } from "../../storage/seed.ts";
import { indivisibleLimit } from "../../topics/delivery/quota.ts";
import type { LocalNode } from "../local-node.ts";
import type { RequestIn } from "../peers/protocol.ts";
import { callReplicas, type ReplicaCalls } from "../peers/replica-calls.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { splitWorkOf } from "./progress.ts";

/** A replica must catch up within this time, which is below the deadline of the call. */
const CURRENT_MS = 1_500;
const REPLICAS_AT_ONCE = 64;

/** The memory of a replica beside its state, and of a record ID. Other state takes about twice its encoded size. */
const [REPLICA_BYTES, ID_BYTES] = [50 * KIB, 60];

/** The parents whose relatives the cleaner may be rewriting at one time. */
const CLEANED_AT_ONCE = 4;
/** The key index is written again too. This is a generous guess of its size, as a part of the records. */
const KEY_INDEX_PART = 1 / 4;

type Asked = RequestIn<ReplicaCalls, "splitObstacle">;

export function splitBlocked(topic: string, count: number, why: string, serverId?: string) {
  return new ProglogError(
    "SPLIT_BLOCKED",
    `Cannot split topic "${topic}" into ${count} partitions: ${why}. Nothing was changed`,
    { metadata: { topic, serverId } },
  );
}

/** @param parents all partitions of the topic @throws SPLIT_BLOCKED */
export async function checkSplit(
  node: LocalNode,
  topic: string,
  parents: readonly CatalogueEntry[],
  partitionCount: number,
): Promise<void> {
  const blocked = (why: string, serverId?: string) =>
    splitBlocked(topic, partitionCount, why, serverId);
  const moving = parents.find(({ leaving }) => leaving.length > 0);
  if (moving !== undefined) throw blocked(`the replicas of "${moving.name}" are being moved`);
  const places = parents.flatMap(({ id, replicas }) =>
    replicas.map(({ nodeId }) => ({ nodeId, id })),
  );
  const asking = [...Map.groupBy(places, ({ nodeId }) => nodeId)].map(async ([nodeId, here]) => {
    const partitionIds = here.map(({ id }) => id);
    const asked = { partitionIds, countBefore: parents.length, count: partitionCount };
    return { nodeId, why: await askServer(node, nodeId, asked) };
  });
  const { nodeId = "", why } = (await Promise.all(asking)).find((one) => one.why) ?? {};
  if (why === undefined) return;
  const member = node.catalogue.state.member(nodeId);
  throw blocked(`${member ? serverName(member) : `server ${nodeId}`} ${why}`, nodeId);
}

async function askServer(node: LocalNode, nodeId: string, asked: Asked) {
  if (nodeId === node.server.nodeId) return await findObstacle(node, asked);
  if (node.directory.isUp(nodeId) === false) return "is down; start it, or remove it";
  try {
    return await callReplicas(node.peers, { nodeId, signal: undefined }, "splitObstacle", asked);
  } catch (error) {
    node.errors.tolerate("attempt")(error);
    return `has not answered (${error instanceof Error ? error.message : error})`;
  }
}

/** @returns why this server cannot split these partitions, as a sentence without its subject */
export async function findObstacle(node: LocalNode, asked: Asked): Promise<string | undefined> {
  const late = new ProglogError("DEADLINE_EXCEEDED", "A replica has not caught up");
  const deadline = { timeoutMs: CURRENT_MS, late: () => late };
  const lagging = new Set(asked.partitionIds);
  await withDeadline(node.clock, deadline, async (caller) => {
    await node.catalogue.confirm(caller);
    await forEachOf(asked.partitionIds, REPLICAS_AT_ONCE, async (id) => {
      await node.replicas.get(id)?.raft.readIndex(caller);
      lagging.delete(id);
    });
  }).catch(node.errors.tolerate("attempt"));
  const parents: LocalReplica[] = [];
  for (const id of asked.partitionIds) {
    const name = `"${node.catalogue.state.byId(id)?.name ?? id}"`;
    const replica = node.replicas.get(id);
    if (node.replicas.damage(id) !== undefined || replica?.machine.quarantine.ranges.length)
      return `has a damaged replica of ${name}`;
    if (replica === undefined || lagging.has(id)) return `has no current replica of ${name}`;
    const why = obstacleIn(node, replica, asked);
    if (why !== undefined) return `${why} ${name}`;
    parents.push(replica);
  }
  if (!(await hasHardLinks(node.fs))) return "has a file system without hard links";
  return (await lackOfSpace(node, parents)) ?? lackOfMemory(node, parents, asked);
}

function obstacleIn(
  { catalogue }: LocalNode,
  { entry, handle: { splitGate }, machine, raft }: LocalReplica,
  { count, countBefore }: Asked,
): string | undefined {
  if (machine.state.isRestoring) return "is still restoring";
  if (splitGate.isSplitSince(countBefore) || !splitWorkOf(machine).isDone)
    return "has not finished the previous split of";
  // A change of a limit may have reached only some partitions.
  for (const { name, settings } of machine.state.groups.all()) {
    if (indivisibleLimit(settings, count) !== undefined)
      return `needs a limit of at least ${count} for the consumer group "${name}" in`;
  }
  const { voters, learners, votersOutgoing } = raft.conf;
  const wanted = catalogue.state.byId(entry.id)?.replicas ?? [];
  const isSettled =
    votersOutgoing.length === 0 &&
    wanted.every(({ replicaId, role }) =>
      (role === "voter" ? voters : learners).includes(replicaId),
    );
  return isSettled ? undefined : "is still changing the replicas of";
}

/** A shared file is freed when all relatives have rewritten it. They do so together, one segment at a time. */
async function lackOfSpace({ fs, replicas, space }: LocalNode, parents: readonly LocalReplica[]) {
  if (space.isFull || replicas.isDiskFull) return "has a full disk";
  const stepBytesOf = ({ machine: { effectiveSettings, status } }: LocalReplica) =>
    Math.min(status.diskBytes, 2 * effectiveSettings.maxSegmentBytes);
  const steps = parents.map(stepBytesOf).sort((one, other) => other - one);
  const indexed = parents.filter(({ machine }) => machine.keys.isWanted);
  const neededBytes = [
    ...steps.slice(0, CLEANED_AT_ONCE),
    ...indexed.map(({ machine }) => Math.floor(KEY_INDEX_PART * machine.status.diskBytes)),
  ].reduce((sum, bytes) => sum + bytes, 0);
  const { freeBytes = Number.POSITIVE_INFINITY } = (await fs.space()) ?? {};
  const roomBytes = Math.max(0, freeBytes - space.headroomBytes);
  if (neededBytes <= roomBytes) return undefined;
  return `needs ${printRoundedSize(neededBytes)} of disk space to rewrite the records, and has ${printRoundedSize(roomBytes)}`;
}

/** Each child begins with a copy of its parent's state. */
function lackOfMemory(
  { clock, replicas, settings }: LocalNode,
  parents: readonly LocalReplica[],
  { countBefore, count }: Asked,
): string | undefined {
  const bytesOf = (all: readonly LocalReplica[]) =>
    all.reduce((sum, { machine: { state, stateBytes } }) => {
      const idCount = state.deduplicationAt(clock.wallUs())?.ids ?? 0;
      return sum + REPLICA_BYTES + Math.max(2 * stateBytes, ID_BYTES * idCount);
    }, 0);
  const neededBytes = (count / countBefore - 1) * bytesOf(parents);
  const roomBytes = Math.max(0, settings.replicaBytesMax - bytesOf(replicas.list()));
  if (neededBytes <= roomBytes) return undefined;
  return `needs ${printRoundedSize(neededBytes)} of memory for the new partitions, and has ${printRoundedSize(roomBytes)}; choose fewer, or raise --memory-limit`;
}
