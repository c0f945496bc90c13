/* Appends a checked batch to a partition that this server leads, for Produce and ProduceStream. */
import type { RecordSpans } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import type { PartitionOfTopic } from "../../topics/records/partitioning.ts";
import type { Acknowledgement, Appending, Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import { appendExpecting, type ExpectingBatch, judge, tryAppend } from "./expected-append.ts";
import { appendBatch } from "./narrow-append.ts";
import { afterSomeParts } from "./sub-batch.ts";
import { TombstoneCopies } from "./tombstone-copies.ts";

export interface LeaderBatch extends ExpectingBatch {
  readonly records: RecordSpans;
  /** See `ProduceRequest.copy_tombstones`. */
  readonly copiesTombstones?: boolean | undefined;
}

/** Whether a batch looks keys up before it is proposed. It must then follow the earlier batches, and later ones must wait. */
export function readsFirst(topic: Partition, batch: LeaderBatch): boolean {
  return batch.expected !== undefined || sourceOfCopies(topic, batch) !== undefined;
}

export function appendAtLeader(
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
  if (batch.copiesTombstones !== true || batch.mayHaveTombstones === false) return undefined;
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
