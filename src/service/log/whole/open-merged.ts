/*
 * Opens a merged tail. Each partition is followed on this server if it can serve it. All partitions of another server share one
 * stream, in which that server merges them, so a whole topic is one stream there too.
 */
import { type Cursor, earlierIdOf, type PartitionPosition } from "../../../base/cursor.ts";
import { hasReason, ProglogError, withMetadata } from "../../../base/errors.ts";
import { forEachOf } from "../../../base/for-each.ts";
import { ownIdOf } from "../../../base/generations.ts";
import { allPartitions, partitionName } from "../../../base/partitions.ts";
import type { LeaderPlace, TopicNeed } from "../../../cluster/cluster-view.ts";
import type { PartitionedTopic } from "../../../topics/records/partitioning.ts";
import type { RequestContext } from "../../context.ts";
import type { NodeSource } from "../../node-source.ts";
import type { Operation } from "../../operation.ts";
import { fieldError } from "../../request-errors.ts";
import { PARTITIONS_AT_ONCE } from "../../routing/all-partitions.ts";
import { AttemptError, type Forwarded, notLeader, unansweredError } from "../../routing/errors.ts";
import { PartContext } from "../../routing/part-context.ts";
import type { WholeTopic } from "../../whole-topic.ts";
import type { Pace } from "../cursor.ts";
import { startIn } from "../places.ts";
import { BY_SELECTION, type Selection } from "../selection.ts";
import type { SliceLimits } from "../slices.ts";
import { startTail, type TailStart } from "../tail-start.ts";
import { MergedTail } from "./merged-tail.ts";
import { PageMemory } from "./page-memory.ts";
import type { RemoteStream } from "./remote-feed.ts";
import { startsOf } from "./starts.ts";

export interface MergeSettings extends Pace {
  readonly limits: SliceLimits;
}

/** Another server that has served a partition just now, and where the tail begins there. */
interface RemoteStart extends PartitionPosition {
  readonly server: LeaderPlace;
  readonly highWatermark: number;
  readonly splitOffset: number | undefined;
}

const START: Operation<Selection, TailStart | RemoteStart> = { ...BY_SELECTION, serve: startTail };

/** @throws the error of the first partition that cannot be followed */
export async function openMerged(
  whole: WholeTopic,
  selection: Selection,
  settings: MergeSettings,
): Promise<MergedTail> {
  const { context, node, topic } = whole;
  const partitions = allPartitions(topic.partitionCount);
  try {
    return await opening(topic, partitions.length, context, settings, async (tail) => {
      const starts = await startsOf(whole, selection);
      const remote = new Map<number, RemoteStart>();
      await whole.each(partitions, async (partition) => {
        const start = await findStart(whole, partition, { ...selection, ...starts[partition] });
        if ("server" in start) {
          remote.set(partition, start);
          tail.positions.begin(partition, start.offset, start.cleanOffset, start.splitOffset);
        } else tail.addLocal(partition, start);
      });
      const groups = Map.groupBy(remote, ([, { server }]) => server.nodeId).values();
      await whole.each([...groups], async (group) => {
        tail.addRemote(await openRemote(whole, new Map(group), selection, settings.silenceMs));
      });
    });
  } catch (thrown) {
    // Another server knows of a growth. The service starts again when this one does too.
    if (hasReason(thrown, "PARTITION_REQUIRED") && earlierIdOf(thrown.metadata) !== undefined)
      await node.view.confirmCatalogue({ caller: context });
    throw thrown;
  }
}

/** Serves the stream that {@link openRemote} requests. @throws NOT_LEADER unless this server can serve all the partitions */
export async function openForServer(
  node: NodeSource,
  request: Selection & { readonly partitions: readonly number[] },
  context: RequestContext,
  need: TopicNeed,
  settings: MergeSettings,
): Promise<MergedTail> {
  const { cursor, end, isNewestFirst, key } = request;
  const partitions = [...new Set(request.partitions)];
  if (cursor === undefined || end !== undefined || isNewestFirst)
    throw fieldError("partitions", "it requires a cursor, and an oldest-first read without an end");
  const topic = node.topicOf({ ...request, topicId: cursor.topicId }).partition?.topic;
  if (topic === undefined || partitions.some((partition) => partition >= topic.partitionCount))
    throw fieldError("partitions", "the topic does not have these partitions");
  return await opening(topic, partitions.length, context, settings, async (tail) => {
    await forEachOf(partitions, PARTITIONS_AT_ONCE, async (partition) => {
      const address = { topic: partitionName(topic.name, partition), topicId: topic.id };
      const part = new PartContext(context);
      try {
        if (node.view.routePartition({ ...address, isByKey: key.length > 0 }, need).kind !== "here")
          throw notLeader(address.topic, undefined);
        const own = { ...request, ...address, ...startIn(cursor, partition, false) };
        tail.addLocal(partition, await startTail(node, own, part, need));
      } catch (thrown) {
        throw withMetadata(part.toError(thrown, address), { partition: `${partition}` });
      } finally {
        part.end();
      }
    });
  });
}

async function opening(
  topic: PartitionedTopic,
  feedCount: number,
  context: RequestContext,
  settings: MergeSettings,
  addFeeds: (tail: MergedTail) => Promise<void>,
): Promise<MergedTail> {
  const memory = new PageMemory(context, feedCount);
  const tail = new MergedTail({ ...settings, topic, context, memory });
  try {
    await addFeeds(tail);
    return tail;
  } catch (thrown) {
    tail.close();
    throw thrown;
  }
}

/** Finds where a partition begins, and which server can follow it. */
async function findStart(
  whole: WholeTopic,
  partition: number,
  selection: Selection,
): Promise<TailStart | RemoteStart> {
  const { generations, id, name } = whole.topic;
  // A read that ends before the first offset only resolves its start.
  const positions = [{ offset: 0, cleanOffset: 0 }];
  const cursor = { topicId: ownIdOf(id, generations, partition), positions, timeUs: 0 };
  const probe = { end: { at: "cursor", cursor }, recordsMax: 1, bytesMax: 1, waitMs: 0 } as const;
  const found = await whole.run(START, partition, selection, async (attempt, request) => {
    const { slice, cleanOffset, splitOffset } = await whole.remote.read(attempt, {
      ...request,
      ...probe,
    });
    if (!slice.cursor) throw olderServer(attempt);
    const { highWatermark, resumeOffset: offset } = slice;
    return { server: attempt.leader, offset, cleanOffset, highWatermark, splitOffset };
  });
  if (!("server" in found) || selection.start?.at !== "last" || selection.consistency) return found;
  // Only the leader knows the end, but any replica can follow from there.
  const address = { topic: partitionName(name, partition) };
  if (whole.node.view.routePartition(address, "replica").kind !== "here") return found;
  const { offset, cleanOffset } = found;
  const start = { at: "offset", offset } as const;
  return await findStart(whole, partition, { ...selection, start, cleanOffset });
}

/** @param starts of the partitions of one server */
async function openRemote(
  { context: whole, remote, topic }: WholeTopic,
  starts: ReadonlyMap<number, RemoteStart>,
  selection: Selection,
  heartbeatMs: number,
): Promise<RemoteStream> {
  const [[first, { server }]] = [...starts] as [[number, RemoteStart]];
  const positions = allPartitions(topic.partitionCount).map((at) => starts.get(at));
  const cursor: Cursor = { topicId: topic.id, positions, timeUs: 0 };
  const context = new PartContext(whole);
  // The merge holds a message until its turn, so it must not wait for the same memory as the other feeds.
  context.share = undefined;
  const attempt = {
    leader: server,
    topic: partitionName(topic.name, first),
    isWrite: false,
    context,
  };
  try {
    const { slices } = await remote.tail(attempt, {
      ...selection,
      topic: attempt.topic,
      start: undefined,
      cursor,
      end: undefined,
      partitions: [...starts.keys()],
      endOffset: undefined,
      heartbeatMs,
    });
    const highWatermark = [...starts.values()].reduce((sum, start) => sum + start.highWatermark, 0);
    return { slices, context, highWatermark };
  } catch (thrown) {
    context.end();
    throw thrown instanceof AttemptError ? unansweredError(attempt, thrown) : thrown;
  }
}

/** Such a server would ignore the cursor and the partitions. */
function olderServer({ leader, topic }: Forwarded): ProglogError {
  return new ProglogError(
    "FEATURE_LEVEL_LOW",
    `Cannot follow all partitions: server "${leader.nodeId}", which has "${topic}", runs an older version; upgrade all servers`,
  );
}
