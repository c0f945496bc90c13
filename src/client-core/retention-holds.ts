/* Finds the records that a topic keeps beyond its retention because a consumer group has not finished them. */

import { durationMs } from "@bufbuild/protobuf/wkt";
import { forEachOf } from "../base/for-each.ts";
import { partitionName } from "../base/partitions.ts";
import type { Group, GroupSettings, GroupStatus } from "../gen/proglog/v1/group_service_pb.ts";
import type { GetTopicResponse } from "../gen/proglog/v1/topic_service_pb.ts";
import { CALLS_AT_ONCE } from "./partition-layout.ts";
import {
  limitsOf,
  partitionOf,
  type RecordCount,
  statusesIn,
  sumOf,
  type Topics,
} from "./removals.ts";

function progressIn({ status, partitions }: Group): (GroupStatus | undefined)[] {
  return partitions.length === 0 ? [status] : partitions.map((one) => one.status);
}

/**
 * Whether the oldest unfinished job of a partition is beyond a limit. For the size, it assumes records of equal size.
 * That job may be a dead letter, which holds nothing back, so with one only the wait of the other jobs counts.
 */
export function holdsBackRetention(found: GetTopicResponse, group: Group, nowMs: number): boolean {
  if (!group.effectiveSettings?.holdsRetention) return false;
  const { retentionAgeMs: ageMs, retentionBytes: bytes } = limitsOf(found.topic?.effectiveSettings);
  const statuses = statusesIn(found);
  return progressIn(group).some((progress, number) => {
    const status = statuses[number];
    if (progress?.oldestOpenTimeUnixUs === undefined || status === undefined) return false;
    if (progress.asideRecords > 0) return Boolean(ageMs && (group.activity?.waitMs ?? 0n) > ageMs);
    if (ageMs && nowMs - Number(progress.oldestOpenTimeUnixUs) / 1_000 > ageMs) return true;
    const { firstOffset, nextOffset, diskBytes } = status;
    const share = Number(nextOffset - progress.oldestOpenOffset) / Number(nextOffset - firstOffset);
    return Boolean(bytes && share * Number(diskBytes) > bytes);
  });
}

/** The part of a group's hold that ends: all of it, or that of the dead letters that are older than `deadLetterHoldMs`. */
export interface Release {
  readonly deadLetterHoldMs?: number;
}

/** What an update releases, if anything. A reset of either setting holds more, so it releases nothing. */
export function releaseOf(group: Group, changes: GroupSettings): Release | undefined {
  const before = group.effectiveSettings;
  // After an incomplete update, the settings of some partitions are not those of the group.
  const isUniform = group.partitions.every((one) => one.status && !one.settingsDiffer);
  if (isUniform && !before?.holdsRetention) return undefined;
  if (changes.holdsRetention === false) return {};
  const [oldMs, newMs] = [before, changes].map(
    (one) => (one?.deadLetterHold && durationMs(one.deadLetterHold)) || Number.POSITIVE_INFINITY,
  ) as [number, number];
  const falls = newMs < (isUniform ? oldMs : Number.POSITIVE_INFINITY);
  return falls ? { deadLetterHoldMs: newMs } : undefined;
}

/**
 * Counts the records that retention may remove at once after a release. It is an upper bound, because other groups may hold them.
 * @returns undefined if there are none
 */
export async function countReleased(
  topics: Topics,
  found: GetTopicResponse,
  group: Group,
  { deadLetterHoldMs }: Release,
  nowMs: number,
): Promise<RecordCount | undefined> {
  const { retentionAgeMs: ageMs, retentionBytes: bytes } = limitsOf(found.topic?.effectiveSettings);
  if (!ageMs && !bytes) return undefined;
  const progresses = progressIn(group);
  const countIn = async (number: number) => {
    const [status, progress] = [statusesIn(found)[number], progresses[number]];
    if (status === undefined || progress === undefined) return undefined;
    const name = found.partitions.length === 0 ? group.topic : partitionName(group.topic, number);
    const partition = partitionOf(topics, name, status, nowMs);
    const isTooLarge = Boolean(bytes && status.diskBytes > bytes);
    let expired = isTooLarge
      ? partition.recordCount
      : ageMs
        ? await partition.olderThan(ageMs)
        : 0n;
    if (deadLetterHoldMs !== undefined) {
      const released = progress.asideRecords > 0 ? await partition.olderThan(deadLetterHoldMs) : 0n;
      if (released < expired) expired = released;
    } else if (isTooLarge && progress.delayedRecords !== 0n) {
      // Only the hold protects delayed records from the size limit, and they may precede the oldest unfinished job.
      return expired;
    }
    const finished = progress.oldestOpenOffset - status.firstOffset;
    return expired > finished ? expired - finished : 0n;
  };
  const counts: (bigint | undefined)[] = [];
  await forEachOf([...statusesIn(found).keys()], CALLS_AT_ONCE, async (number) => {
    counts.push(await countIn(number));
  });
  const count = sumOf(counts);
  return count === 0n ? undefined : { count, isUpperBound: true };
}
