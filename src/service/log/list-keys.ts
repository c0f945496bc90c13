import type { Cursor } from "../../base/cursor.ts";
import { ProglogError } from "../../base/errors.ts";
import { ERASE_OFF } from "../../base/setting-definitions.ts";
import type { KeySelector } from "../../topics/records/reads.ts";
import type { Partition } from "../../topics/topics.ts";
import { useOfKeys, useOfPrefix } from "../access/topic-use.ts";
import { PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX, toCount } from "../limits.ts";
import type { ConsistentRead, Operation } from "../operation.ts";
import { FROM_REPLICA, withUse } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { partitionOfKeys } from "../routing/partition-choice.ts";
import { traceDelivery } from "../tracing.ts";
import { deletableParts } from "./deletable-keys.ts";
import { type KeyPage, type ListPart, readKeyPage } from "./key-page.ts";
import { cleanOffsetOfList } from "./live-list.ts";
import { type KeyBounds, type OrderedPage, readOrderedPage } from "./ordered-page.ts";
import { isInherited } from "./places.ts";
import { mayDelete, resolveStart } from "./selection.ts";
import type { ResponseSizes } from "./slices.ts";

/** Where a list continues. */
export interface ListPosition {
  /** The offset as of which the keys are listed. */
  readonly readOffset: number;
  /** The earlier pages have covered the records from this offset on. It is 0 after the last page. */
  readonly before: number;
  /** Counts from 0. Only a list of deletable keys has several parts. */
  readonly part: number;
}

/** Where a list is in one partition. */
export interface PartitionPlace extends Omit<ListPosition, "part"> {
  /** That of the first page; 0 if it is not known. */
  readonly cleanOffset: number;
  /** No record below `before` is newer than this; 0 if that is not known. A page need not ask a partition that has only older ones. */
  readonly timeUs: number;
}

/** What a page token says. */
export interface ListPlace {
  /** The ID of the topic or partition when the list began. */
  readonly topicId: number;
  readonly partitions: readonly PartitionPlace[];
  /** See {@link ListPosition}. */
  readonly part?: number;
  /** In the order of the keys: the earlier pages have covered the keys up to this one. */
  readonly after?: Uint8Array | undefined;
}

/** The position as of which a list has its keys. */
export function cursorOfPlace({ topicId, partitions }: ListPlace): Cursor {
  const positions = partitions.map(({ readOffset, cleanOffset }) => ({
    offset: readOffset,
    cleanOffset,
  }));
  return { topicId, positions, timeUs: 0 };
}

export interface ListKeysRequest extends ConsistentRead {
  /** An empty prefix selects all keys. */
  readonly selector: Pick<KeySelector, "key" | "isPrefix">;
  readonly omitsValues: boolean;
  /** See `deletable-keys.ts`. */
  readonly isForDeletion: boolean;
  /** 0 selects the default. */
  readonly pageSize: number;
  /** Undefined for the first page. */
  readonly position: ListPosition | undefined;
  /** The caller's page token. {@link position} is then that of its first partition. */
  readonly place?: ListPlace | undefined;
  /** Set for a list in the order of the keys. */
  readonly bounds?: KeyBounds | undefined;
  readonly sizes: ResponseSizes;
}

export interface ListKeysResult extends ListPosition {
  readonly slice: KeyPage;
  /** In the order of the keys: the next page begins after this key. `before` then only says whether there is one. */
  readonly after?: Uint8Array | undefined;
  readonly topicId: number;
  /** Absent unless the topic is partitioned. */
  readonly partition?: number | undefined;
  /** See `live-list.ts`. It is 0 after the first page. */
  readonly cleanOffset: number;
  readonly keepsHistory: boolean;
}

/** Lists the latest record of each key under a prefix in one partition, without deleted keys (ADR 105). */
export const LIST_KEYS: Operation<ListKeysRequest, ListKeysResult> = {
  ...withUse(FROM_REPLICA, ({ selector: { key, isPrefix } }: ListKeysRequest) =>
    isPrefix ? useOfPrefix(key) : useOfKeys([key]),
  ),
  partitionOf: ({ selector: { key, isPrefix } }, topic) =>
    isPrefix ? undefined : partitionOfKeys([key], topic),
  targetOf({ topic, position, consistency }) {
    const need = position === undefined ? (consistency ?? "leader") : "replica";
    return { topic, need, isByKey: true, readsRecords: true };
  },
  followsKey: true,

  async serve(node, request, context, need) {
    const { selector, position, place, bounds, omitsValues, isForDeletion } = request;
    const topic = node.topicOf(request);
    // A list does not continue in a topic that was created again, or in an unrelated partition.
    if (place !== undefined && !isInherited(topic, place.topicId, position?.readOffset))
      node.topicOf({ ...request, topicId: place.topicId });
    if (place !== undefined && place.partitions.length > 1)
      throw fieldError("page_token", "it belongs to a list of all partitions of the topic");
    const partition = topic.partition?.index;
    if (position !== undefined && request.consistency !== "replica" && mayDelete(topic))
      await topic.confirm({ caller: context });
    if (need === "leader") {
      const touched = { keys: [selector.key], isPrefix: selector.isPrefix === true };
      await topic.expiry.pass(touched, context);
    }
    const start = position && ({ at: "offset", offset: position.readOffset } as const);
    const end = await resolveStart(
      topic,
      { ...request, start, isNewestFirst: true },
      context,
      need,
    );
    const { readOffset = end, before = end, part = 0 } = position ?? {};
    const { firstOffset } = topic.status();
    const parts: readonly ListPart[] = isForDeletion
      ? deletableParts(topic, selector, { readOffset, part }, context)
      : [{ selector }];
    const current = parts[part];
    if (current === undefined) throw fieldError("page_token", "it is not a valid page token");
    const page = {
      ...current,
      readOffset,
      before,
      omitsValues,
      keysMax: toCount(request.pageSize, { fallback: PAGE_SIZE_DEFAULT, max: PAGE_SIZE_MAX }),
      measure: request.sizes.measure,
    };
    const slice = await context.reserving<KeyPage & Partial<OrderedPage>>(() =>
      bounds
        ? readOrderedPage(topic, context, { ...page, ...bounds })
        : readKeyPage(topic, context, page),
    );
    checkNotCompacted(topic, readOffset);
    topic.usage.read(slice.recordCount, slice.byteLength);
    traceDelivery(context, slice);
    const isLive = position === undefined && !isForDeletion;
    // A list of several partitions sets `until` to the end of its page, and continues above it.
    const isComplete = slice.resumeOffset === 0 && !bounds?.until.length;
    const isPartDone = slice.resumeOffset === 0 && part + 1 < parts.length;
    return {
      slice,
      after: slice.after,
      readOffset,
      before: isPartDone ? readOffset : slice.resumeOffset,
      part: part + Number(isPartDone),
      topicId: topic.info.id,
      partition,
      cleanOffset: isLive
        ? cleanOffsetOfList(topic, isComplete ? slice : undefined, firstOffset)
        : 0,
      keepsHistory: topic.info.effectiveSettings.eraseDeletedKeys === ERASE_OFF,
    };
  },

  meterResult(result, meter) {
    meter.use("records", result.slice.recordCount);
    return result;
  },
};

/** Compaction may have removed the record of a key because of one after `readOffset`. @throws OFFSET_OUT_OF_RANGE */
function checkNotCompacted(topic: Partition, readOffset: number): void {
  const compactedTo = topic.compaction?.endOffset ?? 0;
  const { firstOffset, nextOffset } = topic.status();
  if (Math.min(compactedTo, nextOffset) <= readOffset) return;
  throw new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `Cannot list the keys of topic "${topic.info.name}" as of offset ${readOffset}: compaction has removed older records up to offset ${compactedTo}; start again with the first page`,
    { metadata: { offset: readOffset, firstOffset, nextOffset } },
  );
}
