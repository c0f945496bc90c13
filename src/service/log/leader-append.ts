/* Appends a checked batch to a partition that this server leads, for Produce and ProduceStream. */

import type { RecordSpans } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import type { RecordOptions } from "../../topics/records/appends.ts";
import type { PartitionedTopic, PartitionOfTopic } from "../../topics/records/partitioning.ts";
import { namesStates } from "../../topics/records/stream-records.ts";
import { originOf } from "../../topics/state/splits.ts";
import type { Acknowledgement, Appending, Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import { appendExpecting, type ExpectingBatch, judge, tryAppend } from "./expected-append.ts";
import { findMovedIds, type MovedId, recentCountsOf } from "./moved-ids.ts";
import { appendIfHolder, grownByClient } from "./moved-keys.ts";
import { appendBatch } from "./narrow-append.ts";
import { type Produced, placesOf } from "./produced.ts";
import { afterSomeParts, SubBatches } from "./sub-batch.ts";
import { TombstoneCopies } from "./tombstone-copies.ts";

export interface LeaderBatch extends ExpectingBatch {
  readonly records: RecordSpans;
  /** See `ProduceRequest.covers_topic`. */
  readonly coversTopic?: boolean | undefined;
  /** Set if the request has named the topic. */
  readonly routedIn?: PartitionedTopic;
}

/** Whether a batch looks keys up before it is proposed. It must then follow the earlier batches, and later ones must wait. */
export function readsFirst(topic: Partition, batch: LeaderBatch, context: RequestContext): boolean {
  if (batch.expected !== undefined || sourceOfCopies(topic, batch) !== undefined) return true;
  const grown = topic.partition?.topic;
  if (grown?.generations === undefined || grown.isByKey) return false;
  return batch.unchanged !== undefined || countsToAsk(grown, topic, batch, context).length > 0;
}

/** The earlier numbers of partitions under which the IDs of a batch may have been stored. A caller that chooses partitions may use an ID in each. */
function countsToAsk(
  grown: PartitionedTopic,
  { info }: Partition,
  { coversTopic, options, routedIn }: LeaderBatch,
  context: RequestContext,
): number[] {
  if (!(coversTopic || routedIn) || !options?.some(({ id }) => id)) return [];
  return recentCountsOf(grown, context, info.effectiveSettings.deduplicationWindowMs);
}

export function appendAtLeader(
  node: NodeSource,
  topic: Partition,
  batch: LeaderBatch,
  options: Appending,
  context: RequestContext,
): Promise<Produced> {
  if (batch.options !== undefined && topic.splitGate?.splitOffset) {
    const appending = appendWithCopies(node, topic, batch, options, context);
    return appending.then((done) => asFirstAppended(done, topic, batch));
  }
  const isByClient = topic.partition?.topic.isByKey === false;
  const grown = isByClient ? grownByClient(node.view, topic.info.name) : undefined;
  // The HTTP streams of such a topic belong to one partition each.
  if (grown === undefined || batch.unchanged?.keys.some(namesStates))
    return appendWithCopies(node, topic, batch, options, context);
  return appendAfterGrowth(node, [grown, topic], batch, options, context);
}

/** A duplicate gets the position that its original got, although a split may have given that record to this partition. */
function asFirstAppended(done: Acknowledgement, topic: Partition, batch: LeaderBatch): Produced {
  const lineage = topic.splitGate?.lineage;
  if (lineage === undefined || done.duplicates === undefined) return done;
  const moved = done.duplicates
    .map((one) => ({ ...one, partition: originOf(lineage, one.offset) }))
    .filter(({ partition }) => partition !== lineage.partition);
  return withOriginals(done, lineage.partition, batch, moved);
}

/** @param moved the duplicates whose originals were appended to other partitions */
function withOriginals(
  done: Acknowledgement,
  partition: number,
  batch: LeaderBatch,
  moved: readonly Pick<MovedId, "index" | "offset" | "partition">[],
): Produced {
  if (moved.length === 0) return done;
  const records = placesOf(done, partition, batch.records.count);
  for (const one of moved) records[one.index] = { ...one, isDuplicate: true };
  const isRepeated = done.duplicates?.length === records.length;
  return { ...done, records, partition: isRepeated ? records[0]?.partition : partition };
}

/** Lets the record IDs and the conditions of a batch cover the partitions that its keys had before. */
async function appendAfterGrowth(
  node: NodeSource,
  [grown, topic]: readonly [PartitionedTopic, Partition],
  given: LeaderBatch,
  options: Appending,
  context: RequestContext,
): Promise<Produced> {
  const partition = topic.partition?.index ?? 0;
  const counts = countsToAsk(grown, topic, given, context);
  const keys = [...(given.unchanged?.keys ?? []), ...(given.expected ?? []).map(({ key }) => key)];
  let moved: MovedId[] = [];
  if (counts.length > 0) {
    const batches = new SubBatches(given);
    const recordAt = (index: number) => batches.recordAt(index);
    const hashed = { partition, options: given.options ?? [], recordAt, conditionKey: keys[0] };
    moved = await findMovedIds(node.view, grown, counts, hashed, context);
  }
  const originals = new Map(moved.map((one) => [one.index, one]));
  const marked = (one: RecordOptions) => ({ ...one, original: originals.get(one.index) });
  const batch = moved.length === 0 ? given : { ...given, options: given.options?.map(marked) };
  // A claim must last until the outcome is known, even if the caller has given up.
  const own = keys.length === 0 ? options : { ...options, caller: undefined };
  const append = () => appendWithCopies(node, topic, batch, own, context);
  const refused = async (refusal: ProglogError) => {
    const mayBeRetry = (batch.options ?? batch.producer) !== undefined;
    return (mayBeRetry && (await tryAppend(topic, batch, options))) || Promise.reject(refusal);
  };
  const done = await (keys.length === 0
    ? append()
    : appendIfHolder(node.view, [grown, topic], keys, context, append, refused));
  return withOriginals(done, partition, given, moved);
}

function appendWithCopies(
  node: NodeSource,
  topic: Partition,
  batch: LeaderBatch,
  options: Appending,
  context: RequestContext,
): Promise<Acknowledgement> {
  const source = sourceOfCopies(topic, batch);
  if (source === undefined) return appendHere(topic, batch, options, context);
  const copies = new TombstoneCopies(node.view.transactions, source, batch, context);
  return appendAfter(copies, topic, batch, options, context);
}

function sourceOfCopies(topic: Partition, batch: LeaderBatch): PartitionOfTopic | undefined {
  if (batch.coversTopic !== true || batch.mayHaveTombstones === false) return undefined;
  return topic.partition?.topic.isByKey === false ? topic.partition : undefined;
}

function appendHere(
  topic: Partition,
  batch: LeaderBatch,
  options: Appending,
  context: RequestContext,
) {
  if (batch.expected === undefined) return appendBatch(topic, batch, options);
  return appendExpecting(topic, batch, options, context);
}

async function appendAfter(
  copies: TombstoneCopies,
  topic: Partition,
  batch: LeaderBatch,
  options: Appending,
  context: RequestContext,
): Promise<Acknowledgement> {
  let repeated: Acknowledgement | undefined;
  // A batch that will be refused must delete nothing, and a retry must not delete what was appended since.
  const isWanted = async () => {
    repeated = await tryAppend(topic, batch, options);
    if (repeated !== undefined) return false;
    const verdict = (batch.expected ?? batch.unchanged) && (await judge(topic, batch, context));
    if (verdict && "refusal" in verdict) throw verdict.refusal;
    return true;
  };
  try {
    await copies.append(isWanted);
    return repeated ?? (await appendHere(topic, batch, options, context));
  } catch (thrown) {
    if (!copies.mayBeDone || !(thrown instanceof ProglogError)) throw thrown;
    throw afterSomeParts(thrown, "The keys may have been deleted in some partitions");
  }
}
