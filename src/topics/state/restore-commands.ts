/*
 * Applies the commands of a restore to a topic's state: first the blocks of records, then the pieces of the archived state
 * if it is too large for one entry, and then the end. Like all of `PartitionState.apply`, this is deterministic.
 */

import { elementAt } from "../../base/errors.ts";
import { ERASE_AUTO } from "../../base/setting-definitions.ts";
import type { RecordBlock } from "../../storage/record-block.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import { idBaseAfter } from "../definitions/id-base.ts";
import { restoredOrphanErasure } from "../delays/erasure.ts";
import { TOO_MANY_DELAYED, WAITING_RECORDS_MAX } from "../delays/table.ts";
import { hasMarkedTombstone } from "../records/erasing-mark.ts";
import { mayHaveReservedHeaders } from "../records/record.ts";
import { storedIdsOf } from "../records/server-headers.ts";
import { countExpiring } from "../records/ttl.ts";
import type { CommandOf } from "./commands.ts";
import { afterRestoredTtl, restoredDeadlines } from "./deadlines.ts";
import { restoredKeyErasure } from "./erasure-point.ts";
import {
  type CompactionPoint,
  decodePartitionData,
  NOT_COMPACTED,
  type PartitionData,
} from "./partition-data.ts";
import {
  epochFloorAfter,
  type RestoredOutcome,
  type RestorePoint,
  wholeState,
  withPiece,
} from "./restore-point.ts";
import type { Lineage } from "./splits.ts";

type EndCommand = CommandOf<"end-restore" | "end-restore-above" | "end-restore-exact">;

/** Only a topic that was never used accepts a first block. After that, it accepts only the block that follows. */
export function restoreBlock(
  data: PartitionData,
  { source, block }: CommandOf<"restore">,
): RestoredOutcome | Refusal {
  const { firstOffset, endOffset, count, appendTimesUs } = block;
  if (data.restore === undefined || data.restore.source === "") {
    const isUnused =
      data.producers.count === 0 && data.groups.isUnused && data.transactions.openCount === 0;
    if (data.nextOffset > 0 || !isUnused) return refuse("TOPIC_NOT_EMPTY", {});
    data.restore = { source, isDone: false, epochFloor: 0, gapEnd: 0 };
    data.startOffset = firstOffset;
    data.nextOffset = firstOffset;
  }
  const { isDone } = data.restore;
  if (data.restore.source !== source) return refuse("TOPIC_NOT_EMPTY", {});
  if (isDone || firstOffset !== data.nextOffset || endOffset === firstOffset) {
    return { kind: "restored", nextOffset: data.nextOffset, isDone };
  }
  if (data.delays.waiting.count > WAITING_RECORDS_MAX) return TOO_MANY_DELAYED;
  if (mayHaveReservedHeaders(block.bytes)) noteServerHeaders(data, block);
  if (notesDeletions(data) && hasMarkedTombstone(block)) data.deletionsEnd = endOffset;
  if (countExpiring(block, 1) > 0) data.deadlines = afterRestoredTtl(endOffset);
  data.nextOffset = endOffset;
  if (count > 0) data.lastAppendTimeUs = elementAt(appendTimesUs, count - 1);
  const hasGap = count < endOffset - firstOffset;
  if (hasGap) data.restore = { ...data.restore, gapEnd: endOffset };
  return { kind: "restored", nextOffset: endOffset, isDone, block };
}

/** Only this setting proves that all replicas know of marked tombstones. */
function notesDeletions({ settings }: PartitionData): boolean {
  return settings.eraseDeletedKeys === ERASE_AUTO;
}

function restoredDeletionsEnd({ own, archived }: RestoreEnd): number {
  const { nextOffset } = own;
  if (notesDeletions(own)) return own.deletionsEnd;
  const mayLackSome = notesDeletions(archived) && archived.nextOffset < nextOffset;
  return mayLackSome ? nextOffset : Math.min(archived.deletionsEnd, nextOffset);
}

function noteServerHeaders(data: PartitionData, block: RecordBlock): void {
  const { bytes, starts, ends, offsets, appendTimesUs, count } = block;
  for (let at = 0; at < count; at += 1) {
    for (const table of [data.delays, data.kept])
      table.note(bytes, elementAt(starts, at), elementAt(ends, at), elementAt(offsets, at));
  }
  // The archived state may be older than the last of these records.
  for (const { index, hash } of storedIdsOf(block)) {
    const timeUs = elementAt(appendTimesUs, index);
    data.ids.add(hash, { offset: elementAt(offsets, index), timeUs, owner: 0 });
  }
}

export function restoreStatePiece(
  data: PartitionData,
  command: CommandOf<"restore-state">,
  raftIndex: number,
): RestoredOutcome | Refusal {
  const point = data.restore;
  if (point?.source !== command.source) return refuse("TOPIC_NOT_EMPTY", {});
  const { isDone } = point;
  const partialState = isDone ? undefined : withPiece(point.partialState, command, raftIndex);
  data.restore = { ...point, partialState };
  const stateBytes = partialState?.id === command.stateId ? partialState.bytes : 0;
  return { kind: "restored", nextOffset: data.nextOffset, isDone, stateBytes };
}

export function endRestore(data: PartitionData, command: EndCommand): RestoredOutcome | Refusal {
  const { source, endOffset } = command;
  const { restore: point, nextOffset } = data;
  if (point?.source !== source) return refuse("TOPIC_NOT_EMPTY", {});
  if (point.isDone) return { kind: "restored", nextOffset, isDone: true };
  if (endOffset !== nextOffset) {
    return refuse("OFFSET_MISMATCH", { expectedNextOffset: endOffset, nextOffset });
  }
  const isInPieces = command.state.length === 0;
  // Another restore may have sent its own pieces since the leader has read these.
  if (isInPieces && point.partialState?.index !== command.stateIndex) {
    return refuse("TOPIC_NOT_EMPTY", {});
  }
  const archived = decodePartitionData(isInPieces ? wholeState(point) : command.state);
  Object.assign(data, merged({ own: data, archived, point, command }));
  return { kind: "restored", nextOffset, isDone: true };
}

interface RestoreEnd {
  /** The state that the restored records have produced. */
  readonly own: PartitionData;
  readonly archived: PartitionData;
  readonly point: RestorePoint;
  readonly command: EndCommand;
}

/**
 * Returns every field of the restored topic. It reuses and changes the tables of both states.
 *
 * The archived state supplies what is not in the records. It may be older than the last of them. It may also be newer,
 * if the restore ends at an earlier time: what it knows about later records is then left out.
 */
function merged(end: RestoreEnd): PartitionData {
  const { own, archived, point, command } = end;
  const { topicsBefore, keepsRecords, clockUs } = command;
  const { nextOffset, delays } = own;
  const isNewer = archived.nextOffset > nextOffset;
  const idBase = command.kind === "end-restore" ? undefined : Math.max(command.idBase, clockUs);
  const epochFloor = restoredEpochFloor(archived, idBase, clockUs);

  archived.ids.restored(Math.min(archived.nextOffset, nextOffset), own.ids);
  if (!isNewer) delays.restored(archived.delays, archived.nextOffset);
  let { startOffset } = own;
  if (command.kind === "end-restore-exact" && command.startOffset > startOffset) {
    // The original was trimmed while the restore was interrupted.
    startOffset = Math.min(command.startOffset, nextOffset);
    delays.trim(startOffset);
  }
  const compaction = restoredCompaction(end, isNewer, delays.waiting.oldestOffset);
  archived.groups.restored(topicsBefore, nextOffset, idBase, clockUs);
  trimRestored(end, startOffset);
  archived.streamRecords.truncate(Math.min(archived.nextOffset, nextOffset));

  return {
    settings: keepsRecords
      ? { ...archived.settings, retentionAgeMs: 0, retentionBytes: 0 }
      : archived.settings,
    startOffset,
    nextOffset,
    lastAppendTimeUs: own.lastAppendTimeUs ?? (isNewer ? undefined : archived.lastAppendTimeUs),
    fencingToken: archived.fencingToken,
    producers: isNewer ? own.producers : archived.producers,
    timeResets: archived.timeResets.filter((offset) => offset > startOffset && offset < nextOffset),
    // Compaction may have removed records that conditions would look at.
    conflictFloor: nextOffset,
    scopedTokens: archived.scopedTokens,
    groups: archived.groups,
    compaction,
    restore: { ...point, isDone: true, epochFloor, partialState: undefined },
    ids: archived.ids,
    endedIds: archived.endedIds.restored(Math.min(archived.nextOffset, nextOffset)),
    delays,
    // A newer state may have later cancellations.
    canceled: isNewer ? own.canceled : archived.canceled,
    kafkaProducers: archived.kafkaProducers.restored(nextOffset),
    kafkaOffsets: archived.kafkaOffsets.restored(nextOffset, clockUs),
    schedules: archived.schedules.restored(nextOffset),
    isReadByKey: archived.isReadByKey,
    keyErasure: restoredKeyErasure(archived.keyErasure, nextOffset),
    deletionsEnd: restoredDeletionsEnd(end),
    streamRecords: archived.streamRecords,
    deadlines: restoredDeadlines(
      own.deadlines,
      archived.deadlines,
      archived.nextOffset,
      nextOffset,
    ),
    lineage: archived.lineage && restoredLineage(archived.lineage, nextOffset, isNewer),
    finishedSplitCount: undefined,
    kept: own.kept,
    leftovers: own.leftovers,
    // The archive may have tombstones that the original had removed, with the records that they erase.
    tombstoneRemoval: own.tombstoneRemoval,
    archived: own.archived,
    sizes: own.sizes,
    jobRequests: own.jobRequests,
    transactions: own.transactions,
    staged: own.staged,
    splitTransactions: own.splitTransactions,
    decisions: own.decisions,
    transactionalIds: own.transactionalIds,
    orphanErasure: isNewer
      ? own.orphanErasure
      : restoredOrphanErasure(archived.orphanErasure, startOffset, compaction.endOffset),
  };
}

/** The offsets after the restored ones will get new records, which no split has divided. The split's entry was in another log. */
function restoredLineage(archived: Lineage, nextOffset: number, isNewer: boolean): Lineage {
  const splits = archived.splits.map((one) => ({
    ...one,
    offset: Math.min(one.offset, nextOffset),
  }));
  return {
    ...archived,
    splits,
    raftIndex: 0,
    raftTerm: 0,
    isPruned: archived.isPruned && !isNewer,
  };
}

/** Takes the jobs below the first offset from the consumer groups, except for those whose kept copies were restored. */
function trimRestored({ own, archived }: RestoreEnd, startOffset: number): void {
  const { groups, kept } = archived;
  // If the archive lacks the first records, it may also lack copies.
  if (kept.firstOffset < startOffset && startOffset <= archived.startOffset) {
    const holders = [...groups.all()].filter(({ state }) => state.position >= startOffset);
    const keptFrom = new Map(holders.map(({ name }) => [name, kept.firstOffset]));
    groups.trim(startOffset, undefined, keptFrom);
    own.kept.trimKeeping(startOffset, kept.firstOffset);
    return;
  }
  groups.trim(startOffset);
  own.kept.trim(startOffset);
}

/** @param idBase see `definitions/id-base.ts`; undefined below feature level 8 */
function restoredEpochFloor(
  archived: PartitionData,
  idBase: number | undefined,
  clockUs: number,
): number {
  if (idBase === undefined) return epochFloorAfter(archived.restore, clockUs);
  const highestEpoch = Math.max(archived.producers.highestEpoch, archived.restore?.epochFloor ?? 0);
  return idBaseAfter(highestEpoch, idBase);
}

/** Each replica compacts again, since the archive may have records that the original had removed. */
function restoredCompaction(
  { own, archived, point, command }: RestoreEnd,
  isNewer: boolean,
  oldestWaitingOffset: number,
): CompactionPoint {
  const { endOffset, endTimeUs } = archived.compaction;
  const reached = Math.min(endOffset, own.nextOffset);
  // A newer state may have been compacted after the time of the restore.
  const exact = isNewer ? 0 : reached;
  const compactable =
    command.kind === "end-restore-exact" ? exact : Math.max(reached, point.gapEnd);
  // `gapEnd` is the end of a block, which may have waiting records after its last gap.
  const compactedTo = Math.min(compactable, oldestWaitingOffset);
  return compactedTo > 0 ? { ...NOT_COMPACTED, endOffset: compactedTo, endTimeUs } : own.compaction;
}
