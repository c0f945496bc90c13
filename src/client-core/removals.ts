/* Counts the records that a change of a topic would remove, so that the CLI and the console can ask first. */

import { type Duration, durationMs } from "@bufbuild/protobuf/wkt";
import type { Client } from "@connectrpc/connect";
import { forEachOf } from "../base/for-each.ts";
import { partitionName } from "../base/partitions.ts";
import { TOPIC_SETTINGS } from "../base/setting-definitions.ts";
import { printDuration, printSize } from "../base/units.ts";
import { ReadConsistency } from "../gen/proglog/v1/record_pb.ts";
import type {
  GetTopicResponse,
  TopicService,
  TopicSettings,
  TopicStatus,
} from "../gen/proglog/v1/topic_service_pb.ts";
import { CALLS_AT_ONCE } from "./partition-layout.ts";

export type Topics = Pick<Client<typeof TopicService>, "getTopic" | "findOffset">;

export interface RecordCount {
  /** Undefined if it is unknown. */
  readonly count: bigint | undefined;
  readonly isUpperBound: boolean;
}

export interface Removal extends RecordCount {
  /** Clauses that say which records are removed. */
  readonly causes: readonly string[];
}

export function printRecordCount(
  { count, isUpperBound }: RecordCount,
  print: (count: bigint) => string = String,
): string {
  if (count === undefined) return "an unknown number of records";
  return `${isUpperBound ? "up to " : ""}${print(count)} ${count === 1n ? "record" : "records"}`;
}

/** @param count undefined if it is unknown */
export function printJobCount(
  count: bigint | undefined,
  print: (count: bigint) => string = String,
): string {
  if (count === undefined) return "an unknown number of unfinished jobs";
  return `${print(count)} unfinished ${count === 1n ? "job" : "jobs"}`;
}

/** The number of offsets that a partition retains, including those behind an open transaction. */
export function recordCountOf({ firstOffset, nextOffset, openTransactions }: TopicStatus): bigint {
  return nextOffset - firstOffset + (openTransactions?.heldBackRecords ?? 0n);
}

/**
 * What a partition adds to the records of its topic. An offset that it has inherited counts only if its parent has trimmed that.
 * @param all the statuses of the topic's partitions, by number
 */
export function ownCountOf(status: TopicStatus, all: readonly (TopicStatus | undefined)[]): bigint {
  const { parent, inheritedEndOffset = 0n } = status.dividedOffsets ?? {};
  const ofParent = parent === undefined || all.length === 1 ? undefined : all[parent];
  const sharedFrom = Math.max(
    Number(status.firstOffset),
    Number(ofParent?.firstOffset ?? inheritedEndOffset),
  );
  return recordCountOf(status) - BigInt(Math.max(0, Number(inheritedEndOffset) - sharedFrom));
}

/** Whether compaction, erasure or a split may have left offsets without a record, so that a range of offsets is only an upper bound. */
export function mayHaveGaps(found: GetTopicResponse | undefined): boolean {
  if (found === undefined || found.topic?.settings?.eraseDeletedKeys !== undefined) return true;
  return statusesIn(found).some(
    (one) => one === undefined || one.compaction || one.keyErasure || one.dividedOffsets,
  );
}

/** All records of a topic. */
export function countAll(found: GetTopicResponse): RecordCount {
  const all = statusesIn(found);
  const count = sumOf(all.map((status) => status && ownCountOf(status, all)));
  return { count, isUpperBound: mayHaveGaps(found) };
}

export function statusesIn({ status, partitions }: GetTopicResponse): (TopicStatus | undefined)[] {
  return partitions.length === 0 ? [status] : partitions.map((one) => one.status);
}

export function sumOf(counts: readonly (bigint | undefined)[]): bigint | undefined {
  const known = counts.filter((count) => count !== undefined);
  return known.length < counts.length ? undefined : known.reduce((sum, one) => sum + one, 0n);
}

/** The settings that can remove records, as `TOPIC_SETTINGS` stores them. */
export function limitsOf(settings: TopicSettings | undefined) {
  const msOf = (value: Duration | undefined) => value && durationMs(value);
  const numberOf = (value: bigint | boolean | undefined) =>
    value === undefined ? undefined : Number(value);
  return {
    retentionAgeMs: msOf(settings?.retentionAge),
    retentionBytes: numberOf(settings?.retentionBytes),
    compaction: numberOf(settings?.compaction),
    eraseDeletedKeys: numberOf(settings?.eraseDeletedKeys),
    compactionMinLagMs: msOf(settings?.compactionMinLag),
    conflictWindowRecords: settings?.conflictWindowRecords,
    deletionRetentionMs: msOf(settings?.deletionRetention),
  };
}

type LimitName = keyof ReturnType<typeof limitsOf>;

/** An undefined value is unknown. */
type Limits = Readonly<Record<LimitName, number | undefined>>;

const LIMIT_NAMES = Object.keys(limitsOf(undefined)) as LimitName[];

/** Whether an update of these fields needs {@link findRemoval}. */
export function canRemoveRecords(paths: readonly string[]): boolean {
  return LIMIT_NAMES.some((name) => paths.includes(TOPIC_SETTINGS[name].field));
}

interface Partition {
  readonly status: TopicStatus;
  readonly recordCount: bigint;
  /** @returns the number of offsets that were appended more than `ageMs` ago */
  olderThan(ageMs: number): Promise<bigint>;
}

interface Cause {
  readonly clause: string;
  /** The most records that it removes from a partition. */
  countIn(partition: Partition): bigint | Promise<bigint>;
}

/** The ways in which the limits `after` remove records that the limits `before` keep. */
function causesOf(before: Limits, after: Limits, changed: readonly LimitName[]): Cause[] {
  const all = ({ recordCount }: Partition) => recordCount;
  const turnsOn = (name: LimitName) => changed.includes(name) && after[name] && !before[name];
  const falls = (name: LimitName, old = before[name]) =>
    changed.includes(name) && (after[name] ?? 0) < (old ?? Infinity);
  // For retention, 0 means no limit.
  const tightens = (name: LimitName) => after[name] !== 0 && falls(name, before[name] || Infinity);
  const { retentionAgeMs: ageMs, retentionBytes: bytes, compactionMinLagMs: lagMs = 0 } = after;
  const compacts = after.compaction !== 0;
  const causes: (Cause | false | 0 | undefined)[] = [
    tightens("retentionAgeMs") && {
      clause: `retention removes the records that are older than ${ageMs === undefined ? "the server's default age" : printDuration(ageMs)}`,
      countIn: (one) => (ageMs === undefined ? one.recordCount : one.olderThan(ageMs)),
    },
    tightens("retentionBytes") && {
      clause: `retention keeps only the newest records within ${bytes === undefined ? "the server's default size" : `a size of ${printSize(bytes)}`} in each partition`,
      countIn: (one) => (one.status.diskBytes > (bytes ?? 0) ? one.recordCount : 0n),
    },
    turnsOn("compaction") && {
      clause: "with compaction, every key loses its history and keeps only its latest record",
      countIn: all,
    },
    turnsOn("eraseDeletedKeys") && {
      clause:
        "erasure also covers earlier tombstones, so the keys that were deleted before lose their history",
      countIn: all,
    },
    compacts &&
      falls("compactionMinLagMs") && {
        clause: `compaction removes the superseded records that are older than ${printDuration(lagMs)}`,
        countIn: (one) => one.olderThan(lagMs),
      },
    compacts &&
      falls("conflictWindowRecords") && {
        clause: "compaction removes the superseded records that leave the conflict window",
        countIn: ({ recordCount }) => {
          const window = Math.min(Number(recordCount), before.conflictWindowRecords ?? Infinity);
          return BigInt(Math.max(0, window - (after.conflictWindowRecords ?? 0)));
        },
      },
    compacts &&
      falls("deletionRetentionMs") && {
        clause: "compaction removes tombstones earlier",
        countIn: ({ status }) => status.compaction?.deletionMarks ?? 0n,
      },
  ];
  return causes.filter((cause) => typeof cause === "object");
}

/** The defaults, of which a server's configuration can override only retention. The topic `default` shows that, unless it has its own. */
export async function readDefaults(topics: Topics): Promise<Limits> {
  const request = { topic: "default", consistency: ReadConsistency.COMMITTED };
  // The caller may have no permission on that topic.
  const { topic } = await topics.getTopic(request).catch(() => ({ topic: undefined }));
  const [own, effective] = [limitsOf(topic?.settings), limitsOf(topic?.effectiveSettings)];
  const defaults = limitsOf(undefined);
  for (const name of LIMIT_NAMES) {
    if (!name.startsWith("retention")) defaults[name] = TOPIC_SETTINGS[name].fallback;
    else if (own[name] === undefined) defaults[name] = effective[name];
  }
  return defaults;
}

/**
 * Finds out how many of the present records an UpdateTopic would remove. The count is always an upper bound: retention removes
 * whole segments and can be held, and only a scan would show which records are superseded.
 *
 * @param found the topic `name`, with its partitions
 * @returns undefined if the update removes none
 */
export async function findRemoval(
  topics: Topics,
  name: string,
  found: GetTopicResponse,
  update: { readonly settings: TopicSettings; readonly updateMask: { readonly paths: string[] } },
  nowMs: number,
): Promise<Removal | undefined> {
  // After an incomplete update, the settings of some partitions are not those of the topic.
  const isUniform = found.partitions.every((one) => one.status && !one.settingsDiffer);
  const before = limitsOf(isUniform ? found.topic?.effectiveSettings : undefined);
  const [own, given] = [limitsOf(found.topic?.settings), limitsOf(update.settings)];
  const changed = LIMIT_NAMES.filter(
    (one) =>
      update.updateMask.paths.includes(TOPIC_SETTINGS[one].field) &&
      (!isUniform || given[one] !== own[one]),
  );
  const resets = changed.some((one) => given[one] === undefined);
  const defaults = resets ? await readDefaults(topics) : undefined;
  const after = limitsOf(found.topic?.effectiveSettings);
  for (const one of changed) after[one] = given[one] ?? defaults?.[one];
  const causes = causesOf(before, after, changed);
  if (causes.length === 0) return undefined;

  const effective = new Set<Cause>();
  const counts: (bigint | undefined)[] = [];
  await forEachOf([...statusesIn(found).entries()], CALLS_AT_ONCE, async ([number, status]) => {
    const topic = found.partitions.length === 0 ? name : partitionName(name, number);
    const partition = status && partitionOf(topics, topic, status, nowMs);
    let sum = 0n;
    for (const cause of partition?.recordCount === 0n ? [] : causes) {
      const count = partition && (await cause.countIn(partition));
      if (count !== 0n) effective.add(cause);
      sum += count ?? 0n;
    }
    counts.push(partition && (sum < partition.recordCount ? sum : partition.recordCount));
  });
  if (effective.size === 0) return undefined;
  const clauses = causes.filter((cause) => effective.has(cause)).map(({ clause }) => clause);
  return { count: sumOf(counts), isUpperBound: true, causes: clauses };
}

export function partitionOf(
  topics: Topics,
  topic: string,
  status: TopicStatus,
  nowMs: number,
): Partition {
  return {
    status,
    recordCount: recordCountOf(status),
    async olderThan(ageMs) {
      const value = BigInt(Math.max(0, Math.round(nowMs - ageMs))) * 1_000n;
      const start = { case: "appendTimeUnixUs", value } as const;
      const { offset, firstOffset, nextOffset } = await topics.findOffset({ topic, start });
      // The search stops at an open transaction.
      const heldBack = offset < nextOffset ? 0n : (status.openTransactions?.heldBackRecords ?? 0n);
      return offset - firstOffset + heldBack;
    },
  };
}
