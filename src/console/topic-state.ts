import type { Client } from "@connectrpc/connect";
import { ownCountOf } from "../client-core/removals.ts";
import {
  type GetTopicResponse,
  Partitioning,
  type Topic,
  type TopicService,
  type TopicStatus,
} from "../gen/proglog/v1/topic_service_pb.ts";
import { maxBigInt } from "./bigints.ts";
import { contains, count, UNKNOWN } from "./text.ts";

/** The server waits for a partition without a leader for half of this deadline, and then reports the others. */
export const PARTITIONS_MS = 6_000;

/** The largest page of any list. */
export const PAGE_MAX = 1_000;

/** What does not change while a topic keeps its ID. */
export interface Layout {
  readonly name: string;
  readonly id: bigint;
  readonly partitionCount: number;
  /** The hash of a key determines its partition. Otherwise clients choose. */
  readonly isByKey: boolean;
}

export function layoutOf({ name, id, settings }: Topic): Layout {
  const isByKey = settings?.partitioning !== Partitioning.CLIENT;
  return { name, id, partitionCount: settings?.partitions || 1, isByKey };
}

/** Returns the first topics whose names contain a text. The server can filter only by prefix. */
export async function findTopics(
  topics: Client<typeof TopicService>,
  text: string,
  countMax: number,
  signal: AbortSignal,
): Promise<Layout[]> {
  const found: Layout[] = [];
  const pageSize = text === "" ? Math.min(countMax, PAGE_MAX) : PAGE_MAX;
  let pageToken = "";
  do {
    const page = await topics.listTopics({ pageSize, pageToken }, { signal });
    found.push(...page.topics.filter(({ name }) => contains(name, text)).map(layoutOf));
    pageToken = page.nextPageToken;
  } while (pageToken !== "" && found.length < countMax);
  return found.slice(0, countMax);
}

/** Gets a topic with the status of all of its partitions. */
export function readTopic(
  topics: Client<typeof TopicService>,
  topic: string,
  signal?: AbortSignal,
): Promise<GetTopicResponse> {
  const options = { ...(signal && { signal }), timeoutMs: PARTITIONS_MS };
  return topics.getTopic({ topic }, options);
}

/** The sums over the partitions of a topic whose status is known. */
export interface Totals {
  readonly records: bigint;
  /** Compaction or erasure may have removed some of those records. */
  readonly hasGaps: boolean;
  readonly diskBytes: bigint;
  /** Partitions may share files, which `diskBytes` counts for each. */
  readonly isSplitting: boolean;
  readonly lastAppendUs: bigint | undefined;
  /** The partitions that the sums leave out. */
  readonly unknown: readonly number[];
  /** No partition has ever had a record. */
  readonly isUnused: boolean;
}

export function totalsOf({ status, partitions }: GetTopicResponse): Totals | undefined {
  const known = status === undefined ? partitions.flatMap((one) => one.status ?? []) : [status];
  if (known.length === 0) return undefined;
  const sum = (of: (one: TopicStatus) => bigint) => known.reduce((all, one) => all + of(one), 0n);
  const all = partitions.map((one) => one.status);
  const times = known.flatMap((one) => one.lastAppendTimeUnixUs ?? []);
  const unknown = partitions.flatMap((one) => (one.status === undefined ? one.partition : []));
  return {
    records: sum((one) => ownCountOf(one, all)),
    hasGaps: known.some(hasGaps),
    diskBytes: sum((one) => one.diskBytes),
    isSplitting: known.some(({ split }) => split !== undefined),
    lastAppendUs: times.length === 0 ? undefined : times.reduce(maxBigInt),
    unknown,
    isUnused: unknown.length === 0 && sum(logEndOf) === 0n,
  };
}

/** A status counts offsets, of which not all have a record after a compaction, an erasure or a split. */
export function hasGaps({ compaction, dividedOffsets, keyErasure }: TopicStatus): boolean {
  if (dividedOffsets !== undefined) return true;
  const { erasedOffset = 0n, waitingTombstones } = keyErasure ?? { waitingTombstones: 0 };
  return Boolean(compaction?.cleanOffset) || erasedOffset > 0n || waitingTombstones !== 0;
}

export function recordsText(totals: Pick<Totals, "records" | "hasGaps" | "unknown">): string {
  return boundText(totals.records, totals.unknown.length > 0, totals.hasGaps);
}

/** As {@link sumText}, for a sum that may be too high. */
export function boundText(
  sum: number | bigint | undefined,
  isPartial: boolean,
  isUpperBound = false,
  print: (known: number | bigint) => string = count,
): string {
  if (!isUpperBound || !sum) return sumText(sum, isPartial, print);
  return isPartial ? UNKNOWN : `up to ${print(sum)}`;
}

/** Prints a sum. One that leaves out partitions is only a lower bound. */
export function sumText(
  sum: number | bigint | undefined,
  isPartial: boolean,
  print: (known: number | bigint) => string = count,
): string {
  if (sum === undefined) return UNKNOWN;
  if (!isPartial) return print(sum);
  return sum > 0 ? `at least ${print(sum)}` : UNKNOWN;
}

/** Reads the number of a partition. An empty text selects none. @throws {RangeError} */
export function parsePartition(text: string, partitionCount: number): number | undefined {
  const given = text.trim();
  if (given === "") return undefined;
  const last = partitionCount - 1;
  if (/^\d+$/.test(given) && Number(given) <= last) return Number(given);
  const which = last === 0 ? "only partition 0" : `partitions 0 to ${last}`;
  throw new RangeError(`Cannot select partition "${given}": the topic has ${which}`);
}

/** The next offset of a status is that for readers, which stops at an open transaction. */
function logEndOf({ nextOffset, openTransactions }: TopicStatus): bigint {
  return nextOffset + (openTransactions?.heldBackRecords ?? 0n);
}
