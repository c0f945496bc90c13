import type { Cursor } from "../../base/cursor.ts";
import { ProglogError } from "../../base/errors.ts";
import { ERASE_OFF } from "../../base/setting-definitions.ts";
import type { TopicNeed } from "../../cluster/cluster-view.ts";
import type { KeySelector, RecordSource, StartPlace } from "../../topics/records/reads.ts";
import type { Partition } from "../../topics/topics.ts";
import { useOfKeys, useOfPrefix } from "../access/topic-use.ts";
import type { RequestContext } from "../context.ts";
import {
  type ConsistentRead,
  FROM_REPLICA,
  type Rule,
  type TopicRequest,
  withUse,
} from "../operation.ts";
import { partitionOfKeys } from "../routing/partition-choice.ts";
import type { ResponseSizes } from "./slices.ts";
import {
  preferCommitted,
  requireCommitted,
  requireDecided,
  requireNative,
} from "./stable-offset.ts";

/** Where a read begins. An offset of 2^53 or more is a bigint, and is always out of range. */
export type Start =
  | Exclude<StartPlace, { readonly at: "first" | "offset" }>
  | { readonly at: "offset"; readonly offset: number | bigint };

/** Where a read ends: a position between two records, in either direction. */
export type End =
  | { readonly at: "time"; readonly timeUs: number }
  | { readonly at: "cursor"; readonly cursor: Cursor };

export interface StartRequest extends TopicRequest {
  /** Undefined begins at the first record, or at the last one when reading newest first. */
  readonly start: Start | undefined;
}

/** Which records a read or a tail returns. */
export interface Selection extends StartRequest, ConsistentRead {
  /** With a cursor, `start`, `cleanOffset` and `topicId` are unset. `places.ts` finds them for each partition. */
  readonly cursor?: Cursor | undefined;
  readonly end?: End | undefined;
  /** An empty key selects all records. */
  readonly key: Uint8Array;
  /** Selects every key that begins with `key`. */
  readonly isPrefix?: boolean | undefined;
  readonly isNewestFirst: boolean;
  /** A start at a time moves back to the stable offset of that time. */
  readonly includesOpen?: boolean;
  /** The read fails where compaction may have removed records; see `DeletionWatch`. */
  readonly requiresUncompacted?: boolean;
  /** The value that an earlier result gave to this reader, or 0; see `DeletionWatch`. */
  readonly cleanOffset: number;
  readonly sizes: ResponseSizes;
}

/** Any replica can serve a read, unless it starts from the end of the topic, which only the leader knows. */
export const BY_SELECTION: Rule<Selection> = {
  ...withUse(FROM_REPLICA, ({ key, isPrefix }: Selection) =>
    isPrefix ? useOfPrefix(key) : useOfKeys([key]),
  ),
  partitionOf: ({ key, isPrefix }, topic) => (isPrefix ? undefined : partitionOfKeys([key], topic)),
  targetOf({ topic, start, cursor, end, isNewestFirst, consistency, key }) {
    const isFromEnd = start === undefined ? isNewestFirst && !cursor : start.at === "last";
    const need = consistency ?? (isFromEnd ? "leader" : "replica");
    const takesLast = isNewestFirst && start?.at === "last" && start.count > 0;
    const needsOwnVersion = cursor !== undefined || end !== undefined || takesLast;
    return { topic, need, isByKey: key.length > 0, needsOwnVersion, readsRecords: true };
  },
  followsKey: true,
};

/** @throws as `Partition.select` */
export function sourceOf(
  topic: Partition,
  { key, isPrefix }: Partial<Selection>,
  context: RequestContext,
): RecordSource {
  if (key === undefined || key.length === 0) return topic;
  return topic.select(selectorOf({ key, isPrefix }, context));
}

/** Only a read of one stream needs its closing mark. */
export function selectorOf(
  { key, isPrefix }: Pick<Selection, "key" | "isPrefix">,
  { usesStreamRecords }: RequestContext,
): KeySelector {
  return { key, isPrefix, showsStreamRecords: usesStreamRecords && !isPrefix && key.length > 0 };
}

/**
 * Whether a follower may have a history whose deletion was acknowledged. Even a tail or a later page must then begin with
 * a linearizable read, since the follower may not know of the topic's first deletion yet.
 */
export function mayDelete({ info }: Partition): boolean {
  return info.effectiveSettings.eraseDeletedKeys !== ERASE_OFF;
}

/**
 * Returns the offset at which a request begins to read.
 * @param need with "leader", the read sees everything that was acknowledged before. If a long Kafka transaction prevents
 *   that, a request that has asked for this consistency fails, and any other takes the stable offset as the end of the topic.
 * @param mustSeeAll the read sees everything also if it begins at an offset, and also on a follower
 * @throws OFFSET_OUT_OF_RANGE, TRANSACTION_PENDING; what `Partition.confirm` throws
 */
export async function resolveStart(
  topic: Partition,
  request: StartRequest & Partial<Selection> & { readonly endOffset?: number | undefined },
  context: RequestContext,
  need: TopicNeed,
  mustSeeAll = false,
): Promise<number> {
  const { consistency, endOffset, isNewestFirst = false, isPrefix, key, start } = request;
  const source = sourceOf(topic, request, context);
  const keys = isPrefix ? undefined : key && [key];
  const isSearch = key !== undefined && key.length > 0;
  const mustSeeTombstones = isSearch && consistency === undefined && mayDelete(topic);
  const isConfirmed = need === "leader" || mustSeeAll || mustSeeTombstones;
  if (isConfirmed) await topic.confirm({ caller: context });
  if (isConfirmed && isSearch)
    await topic.expiry.pass({ keys: [key], isPrefix: isPrefix === true }, context);
  if (mustSeeAll || (mustSeeTombstones && topic.mayHideHistories))
    await requireNative(topic, { keys }, context);
  if (need === "leader") {
    const wanted = { keys, before: isNewestFirst ? undefined : endOffset };
    const hasOffset = start?.at === "offset";
    if (consistency === "leader" && !(isNewestFirst && hasOffset))
      await requireCommitted(topic, wanted, context);
    // A reader that only wants new records misses none if it begins too early.
    else if (start?.at === "last" && start.count === 0 && !isNewestFirst)
      await preferCommitted(topic, wanted, context);
    else if (start === undefined ? isNewestFirst : !hasOffset)
      await requireNative(topic, wanted, context);
  }
  const place = placeOf(source, start, isNewestFirst);
  // A tail from the stable offset would later return records from before the time.
  const searched = place.at === "time" && !isNewestFirst ? topic.uncommitted : source;
  const offset = await searched.resolve(place, { caller: context, reserver: context });
  if (isNewestFirst) await requireDecided(topic, { keys, before: offset }, context);
  else if (place.at === "time" && request.includesOpen === true) {
    const held = topic.outcomes.firstOpenOffsetSince(place.timeUs);
    return Math.min(offset, Math.max(held, topic.status().firstOffset));
  }
  return offset;
}

export function placeOf(
  source: RecordSource,
  start: Start | undefined,
  isNewestFirst = false,
): StartPlace {
  if (isNewestFirst && (start === undefined || start.at === "last"))
    return { at: "last", count: 0 };
  if (start === undefined) return { at: "first" };
  if (start.at !== "offset") return start;
  // The older records may have been trimmed since the previous read, in which case nothing is left.
  if (isNewestFirst && start.offset < source.status().firstOffset) return { at: "first" };
  return { at: "offset", offset: toOffset(source, start.offset) };
}

/** An offset of 2^53 or more is above the next one of every topic. @throws OFFSET_OUT_OF_RANGE */
export function toOffset(topic: RecordSource, value: number | bigint): number {
  if (value <= Number.MAX_SAFE_INTEGER) return Number(value);
  const { firstOffset, nextOffset } = topic.status();
  throw new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `Cannot read at offset ${value}: the topic's first offset is ${firstOffset} and its next offset is ${nextOffset}`,
    { metadata: { offset: value, firstOffset, nextOffset } },
  );
}
