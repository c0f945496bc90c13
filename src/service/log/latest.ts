import { ProglogError } from "../../base/errors.ts";
import type { Partition } from "../../topics/topics.ts";
import { useOfKeys } from "../access/topic-use.ts";
import { toCount } from "../limits.ts";
import type { ConsistentRead, Operation, Rule } from "../operation.ts";
import { OF_END, operation, withUse } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { partitionOfKeys } from "../routing/partition-choice.ts";
import { traceDelivery } from "../tracing.ts";
import { nameOfAskedDeletion, readLastDeletion } from "./last-deletion.ts";
import { LatestSearch } from "./latest-search.ts";
import { toOffset } from "./selection.ts";
import type { RecordSlice, ResponseSizes } from "./slices.ts";
import { requireCommitted, requireDecided } from "./stable-offset.ts";

export interface LatestRequest extends ConsistentRead {
  readonly keys: readonly Uint8Array[];
  /** Reads the keys as they were before this offset. Undefined reads them as they are now. */
  readonly readOffset: number | bigint | undefined;
  /** 0 selects the most that a response can hold. */
  readonly bytesMax: number;
  readonly sizes: ResponseSizes;
}

export interface LatestResult {
  /** One slice for each of the first keys that fit into the response. It is empty if the key has no record. */
  readonly slices: readonly RecordSlice[];
  readonly readOffset: number;
  readonly topicId: number;
  /** Absent unless the topic is partitioned. */
  readonly partition?: number | undefined;
}

const OF_KEYS: Rule<LatestRequest> = {
  ...withUse(OF_END, ({ keys }: LatestRequest) => useOfKeys(keys)),
  partitionOf: ({ keys }, topic) => partitionOfKeys(keys, topic),
  targetOf: ({ topic, consistency = "leader" }) => ({ topic, need: consistency, isByKey: true }),
  followsKey: true,
};

/** As {@link READ_LATEST}, for records that a front end reads for its own bookkeeping. They are not metered. */
export const LOOK_UP = operation(
  OF_KEYS,
  async (node, request: LatestRequest, context, need): Promise<LatestResult> => {
    checkNoEmptyKey(request.keys);
    const topic = node.topicOf(request);
    if (need === "leader") await topic.confirm({ caller: context });
    if (need === "leader" && request.readOffset === undefined) {
      await topic.expiry.pass({ keys: request.keys, isPrefix: false }, context);
      await requireCommitted(topic, { keys: request.keys }, context);
    }
    const readOffset =
      request.readOffset === undefined
        ? topic.status().nextOffset
        : await topic.resolve({ at: "offset", offset: toOffset(topic, request.readOffset) });
    await requireDecided(topic, { keys: request.keys, before: readOffset }, context);
    // This comes first, because an erasure during the search ends the wait of its tombstones.
    const isOfPast = request.readOffset !== undefined && topic.mayHideHistories;
    const isDeleted = isOfPast ? await topic.findDeletedSince(request.keys, readOffset) : [];
    const max = context.responseBytesMax(request.sizes.answerBytesMax);
    const bytesMax = toCount(request.bytesMax, { fallback: max, max });
    const limits = { recordsMax: 1, bytesMax, measure: request.sizes.measure };
    const search = new LatestSearch(topic, readOffset, limits, context);
    const stream = nameOfAskedDeletion(request.keys);
    const keys = stream === undefined ? request.keys : request.keys.slice(0, -1);
    // One reservation covers all keys. Otherwise many calls could each wait with a part of their records.
    const slices = await context.reserving(() => search.read(keys));
    for (const slice of slices) {
      traceDelivery(context, slice);
      if (slice.recordCount === 0) checkNotRemoved(topic, readOffset);
    }
    if (slices.some(({ recordCount }, at) => recordCount > 0 && isDeleted[at]))
      throw removedError(topic, readOffset, "one of them was deleted later");
    if (stream !== undefined && slices.length === keys.length)
      slices.push(await readLastDeletion(topic, stream, slices, readOffset, limits));
    return { slices, readOffset, topicId: topic.info.id, partition: topic.partition?.index };
  },
);

/** Reads the last record of each of several keys, all as of one offset. */
export const READ_LATEST: Operation<LatestRequest, LatestResult> = {
  ...LOOK_UP,
  meterResult(result, meter) {
    for (const { recordCount } of result.slices) meter.use("records", recordCount);
    return result;
  },
};

/** @throws FIELD_INVALID */
export function checkNoEmptyKey(keys: readonly Uint8Array[]): void {
  const empty = keys.findIndex((key) => key.length === 0);
  if (empty >= 0) throw fieldError(`keys[${empty}]`, "expected 1 to 1,024 bytes, got an empty key");
}

/**
 * Call it when a key has no record before `readOffset`: compaction or erasure may have removed one because of a later record.
 * @throws OFFSET_OUT_OF_RANGE
 */
function checkNotRemoved(topic: Partition, readOffset: number): void {
  const compactedTo = Math.max(topic.compaction?.endOffset ?? 0, topic.erasedKeysOffset);
  if (readOffset >= compactedTo) return;
  const cause = topic.compaction ? "compaction" : "erasure";
  throw removedError(
    topic,
    readOffset,
    `${cause} has removed older records up to offset ${compactedTo}`,
  );
}

function removedError(topic: Partition, readOffset: number, why: string): ProglogError {
  const { firstOffset, nextOffset } = topic.status();
  return new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `Cannot read keys of topic "${topic.info.name}" as of offset ${readOffset}: ${why}; read the keys again without read_offset`,
    { metadata: { offset: readOffset, firstOffset, nextOffset } },
  );
}
