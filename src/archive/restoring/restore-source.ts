/*
 * The text by which the target of a restore records where its records come from:
 *
 *     a topic:      CLUSTER/TOPIC-ID[~MARKS-BEFORE][!LIFE][@UNTIL][?][^CUT][=]
 *     a partition:  TOPIC-ID.CREATE-TIME[@UNTIL]#PARTITION/ and, from its first block on, the above
 *
 * `?` marks an inexact restore. For `=`, see `SAME_NAME_SUFFIX`.
 */

import { MalformedBytesError } from "../../base/bytes.ts";
import { PartitionState } from "../../topics/state/partition-state.ts";
import type { ArchivedTopic } from "../format/partition-archive.ts";
import type { WholeTopic } from "../format/partitioned-topics.ts";

export interface RestoreSource {
  /** Undefined for a partition that has received nothing from an archive. */
  readonly clusterId: string | undefined;
  /** The first ID of the whole archived topic. */
  readonly topicId: number;
  readonly untilUs: number | undefined;
  readonly isInexact: boolean;
  /** Set if the restore uses a consistent cut. */
  readonly cutNumber?: number;
}

export function sourceOf(
  { clusterId, topicId }: Pick<ArchivedTopic, "clusterId" | "topicId">,
  marksBefore: number,
  life: number,
  untilUs: number | undefined,
  flaw: string | undefined,
): string {
  // Records that were archived before and after tombstones were removed do not fit together: deleted keys would return.
  const marks = marksBefore > 0 ? `~${marksBefore}` : "";
  // Nor do those from before and after the topic lost its end.
  const lives = life > 0 ? `!${life}` : "";
  return `${clusterId}/${topicId}${marks}${lives}${printUntil(untilUs)}${flaw === undefined ? "" : "?"}`;
}

export function withCutNumber(source: string, cutNumber: number): string {
  return `${source}^${cutNumber}`;
}

/** It omits the cluster's ID, because the backups of several stopped servers may each have some of the partitions. */
export function partitionedSourceOf(
  { topicId, createTimeUs }: ArchivedTopic,
  untilUs: number | undefined,
): string {
  return `${topicId}.${createTimeUs}${printUntil(untilUs)}`;
}

function printUntil(untilUs: number | undefined): string {
  return untilUs === undefined ? "" : `@${untilUs}`;
}

/** @returns undefined for a text that `proglog restore` has not written */
export function parseSource(text: string): RestoreSource | undefined {
  const [, wholeId, wholeUntil, own = text] =
    /^(\d{1,16})\.\w+(?:@(\d{1,16}))?#\d+\/(.*)$/.exec(text) ?? [];
  const [, clusterId, ownId, ownUntil, flaw, cut] =
    /^([^/]+)\/(\d{1,16})(?:~\d+)?(?:!\d+)?(?:@(\d{1,16}))?(\?)?(?:\^(\d{1,16}))?=?$/.exec(own) ??
    [];
  const [id, until] = wholeId === undefined ? [ownId, ownUntil] : [wholeId, wholeUntil];
  if (id === undefined) return undefined;
  const untilUs = until === undefined ? undefined : Number(until);
  return {
    clusterId,
    topicId: Number(id),
    untilUs,
    isInexact: flaw !== undefined,
    ...(cut && { cutNumber: Number(cut) }),
  };
}

/** True if `later` was restored exactly and completely from `earlier`, and still had all of those offsets in its last backup. */
export function isContinuation(later: WholeTopic, earlier: WholeTopic): boolean {
  const members = later.partitions ?? [later];
  return (earlier.partitions ?? [earlier]).every((member, at) => {
    const [before, after] = [member?.state, members[at]?.state];
    if (before === undefined || after === undefined) return false;
    if (after.startOffset > before.startOffset || after.nextOffset < before.nextOffset)
      return false;
    const source = sourceInState(after.bytes);
    if (source?.clusterId !== earlier.clusterId || source.topicId !== earlier.topicId) return false;
    return source.untilUs === undefined && !source.isInexact;
  });
}

/** @returns undefined also for a state that this version cannot read */
function sourceInState(bytes: Uint8Array): RestoreSource | undefined {
  try {
    return parseSource(PartitionState.decode(bytes).restore?.source ?? "");
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    return undefined;
  }
}
