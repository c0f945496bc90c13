/*
 * A backup (steps 1 to 4) and a restore (steps 5 to 10). ADRs 31 and 63 give the reasons.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `archiver.ts` | At each archive interval, the archiver uploads the changed topics that this node leads (`led-archive.ts`). `proglog backup` does the same through the API. |
 * | 2 | `archive/upload.ts` | `findFault` compares the archive with the topic, and has damage repaired (`archive/writing/repair.ts`). |
 * | 3 | this file | The topic's state is captured, and its records are read as blocks (`storage/record-block.ts`). |
 * | 4 | `archive/upload.ts` | The blocks are written as parts. A head, written last, names the parts and contains the state, or names its objects if it is large. |
 * | 5 | `cli/backup/restore-choice.ts` | An ID, the source that the target has recorded, or the name and time (`archive/restoring/topic-choice.ts`) select each archived topic. |
 * | 6 | `archive/restoring/restore-plan.ts` | The plan selects the records of the chosen topic and time, and checks that the archive has all of them. |
 * | 7 | `archive/restoring/record-transfer.ts` | The blocks, and at the end the state, are sent to a topic that was created for the restore. |
 * | 8 | this file | The leader checks them (`topics/backup/restore-limits.ts`), and proposes them as entries of the topic's partition. |
 * | 9 | `topics/state/restore-commands.ts`, `topics/state/partition-state.ts` | Every replica applies the blocks in order, and refuses all other commands until the restore is complete. |
 * | 10 | `archive/restoring/restore-check.ts` | Before the state is sent, the leader reads the records back (`restored-records.ts`), and their checksums are compared with the archive's. |
 *
 * Each partition of a partitioned topic passes through these steps. `archive/restore-partitions.ts` combines them.
 */

import { EMPTY_BYTES, MalformedBytesError } from "../../base/bytes.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import {
  type ArchivedBlock,
  BLOCK_BYTES_MAX,
  BLOCK_OFFSETS_MAX,
  type CapturedPartition,
  compressBlock,
  decodeBlock,
  encodeBlock,
  withSingleFrame,
} from "../../storage/record-block.ts";
import type { SummedRange } from "../../storage/record-checksum.ts";
import { checkRestoredBlock, checkRestoredState } from "../../topics/backup/restore-limits.ts";
import { captureStable } from "../../topics/backup/stable-state.ts";
import { outOfRange, refusalError, topicRestoring } from "../../topics/definitions/errors.ts";
import type { TopicSettings } from "../../topics/definitions/settings.ts";
import { checkRecordsBelong, partitionOf, withLayout } from "../../topics/records/partitioning.ts";
import type { Waiting } from "../../topics/records/reads.ts";
import type { ProposedCommand } from "../../topics/state/commands.ts";
import { needLevelOfState } from "../../topics/state/levels.ts";
import { PartitionState } from "../../topics/state/partition-state.ts";
import { decodeSizes, encodeSizes, totalBytesOf } from "../../topics/state/record-sizes.ts";
import {
  partitionSourcePrefix,
  type RestoredOutcome,
  STATE_BYTES_MAX,
  wholeState,
} from "../../topics/state/restore-point.ts";
import { checkLineage, splitCountOf } from "../../topics/state/splits.ts";
import type {
  EndedRestore,
  RangeVerdict,
  RecordedRestore,
  RestoreEnd,
  RestoreProgress,
  StatePiece,
  TopicBackups,
  TopicInfo,
} from "../../topics/topics.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import {
  checkExisting,
  checkSameLayout,
  checkStepSource,
  checkTopicSource,
} from "./restored-partitions.ts";
import { compareRestored } from "./restored-records.ts";

type BlockSource = Parameters<TopicBackups["read"]>[0];
type CreateTopic = (
  name: string,
  settings: TopicSettings,
  restoreSource: string,
) => Promise<TopicInfo>;

/** Memory of a proposal besides its bytes. */
const PROPOSAL_BYTES = 1_024;

/**
 * A cluster uses fewer IDs between its last backup and its end. For a cluster with partitioned topics, which take an ID
 * for each partition, the caller adds to this (`archive/format/partitioned-topics.ts`).
 */
const TOPICS_LOST_MAX = 1_024;

/**
 * A restore raises the cluster's count of topics to this at most. The manager of any topic chooses the number, and up to
 * here it takes nothing from the others: the next 2^19 topics still get the full range of fencing tokens.
 */
const SKIPPED_TO_MAX = 2 ** 19;

export class ClusterBackups implements TopicBackups {
  readonly #node: LocalNode;
  readonly #create: CreateTopic;

  /** @param create see `Topics.create` */
  constructor(node: LocalNode, create: CreateTopic) {
    this.#node = node;
    this.#create = create;
  }

  async capture(topic: string, topicId: number, { caller }: Waiting): Promise<CapturedPartition> {
    await this.#node.replicas.find(topic, topicId).raft.readIndex(caller);
    // The topic may have grown meanwhile.
    return await capturePartition(this.#node, this.#node.replicas.find(topic, topicId));
  }

  read(topic: BlockSource, firstOffset: number, endOffset: number): Promise<ArchivedBlock> {
    const machine = this.#node.replicas.get(topic.info.id)?.machine;
    return readBlock(topic, machine, firstOffset, endOffset);
  }

  findDeleted(clusterId: string, topicIds: readonly number[]): readonly number[] {
    const { state } = this.#node.catalogue;
    return clusterId === state.clusterId ? topicIds.filter((id) => state.wasDeleted(id)) : [];
  }

  async findRestore(topic: string, { caller }: Waiting): Promise<RecordedRestore> {
    const { entry, machine, raft } = this.#node.replicas.find(topic);
    await raft.readIndex(caller);
    const { restore, isRestoring } = machine.state;
    const { topic: whole = entry, index = 0 } = partitionOf(entry) ?? {};
    const awaited = entry.restoreSource && partitionSourcePrefix(entry.restoreSource, index);
    return {
      clusterId: this.#node.catalogue.state.clusterId,
      topicId: (entry.generations?.[0] ?? whole).id,
      source: restore?.source || awaited || "",
      isRestoring,
    };
  }

  async begin(
    topic: string,
    state: Uint8Array,
    topicsMade: number,
    { caller }: Waiting,
    source = "",
  ): Promise<number> {
    const archived = readState(state);
    const { settings } = archived;
    checkTopicSource(topic, settings, source);
    needLevelOfState(this.#node.hasLevel, archived);
    const topicsBefore = Math.min(topicsMade + TOPICS_LOST_MAX, SKIPPED_TO_MAX);
    if (this.#node.catalogue.state.topicsMade < topicsBefore) {
      await this.#node.catalogue.propose({ kind: "skip", topicsBefore }, { topic, caller });
    }
    try {
      return (await this.#create(topic, settings, source)).id;
    } catch (error) {
      const [known] = this.#node.catalogue.state.partitionsOf(topic);
      if (!hasReason(error, "TOPIC_EXISTS") || known === undefined) throw error;
      checkExisting(known, settings, source);
      return partitionOf(known)?.topic.id ?? known.id;
    }
  }

  async restore(
    topic: string,
    topicId: number,
    source: string,
    archived: Uint8Array,
    waiting: Waiting,
  ): Promise<RestoreProgress> {
    const block = reading("block", () => withSingleFrame(archived));
    const decoded = reading("block", () => decodeBlock(block));
    reading("block", () => checkRestoredBlock(decoded));
    const partition = partitionOf(this.#node.replicas.find(topic, topicId).entry);
    if (partition !== undefined) checkRecordsBelong(partition, decoded);
    const command = { kind: "restore-sparse", source, block } as const;
    const { nextOffset, isDone } = await this.#propose(topic, topicId, command, waiting);
    return { nextOffset, isDone };
  }

  async restoreState(
    topic: string,
    topicId: number,
    source: string,
    piece: StatePiece,
    waiting: Waiting,
  ): Promise<number> {
    if (piece.totalBytes > STATE_BYTES_MAX) {
      const problem = `must be at most ${STATE_BYTES_MAX}, got ${piece.totalBytes}`;
      throw new ProglogError("FIELD_INVALID", `Cannot use total_bytes: ${problem}`, {
        metadata: { field: "total_bytes" },
      });
    }
    const command = { kind: "restore-state", source, ...piece } as const;
    return (await this.#propose(topic, topicId, command, waiting)).stateBytes ?? 0;
  }

  async check(
    topic: string,
    topicId: number,
    source: string,
    range: SummedRange,
    waiting: Waiting,
  ): Promise<RangeVerdict> {
    const open = this.#node.replicas.find(topic, topicId);
    return await compareRestored(open, source, range, waiting);
  }

  async end(
    topic: string,
    topicId: number,
    source: string,
    end: RestoreEnd,
    waiting: Waiting,
  ): Promise<EndedRestore> {
    const replica = this.#node.replicas.find(topic, topicId);
    await recordRestoredSizes(replica, source, end, waiting);
    const { restore: point } = replica.machine.state;
    const isInPieces = end.state.length === 0 && point?.isDone === false;
    if (point?.isDone !== true) {
      const archived = readState(isInPieces ? wholeState(point) : end.state);
      checkSameLayout(replica.entry, archived.settings);
      const { lineage, settings } = archived;
      const index = partitionOf(replica.entry)?.index ?? 0;
      if (lineage) reading("state", () => checkLineage(lineage, index, settings.partitions ?? 1));
      needLevelOfState(this.#node.hasLevel, archived);
    }
    const topicsBefore = this.#node.catalogue.state.topicsBefore(replica.entry.id);
    const stateIndex = isInPieces ? point.partialState?.index : undefined;
    const command = {
      kind: "end-restore-exact",
      source,
      topicsBefore,
      ...end,
      stateIndex,
      idBase: replica.handle.idBase,
      startOffset: Math.min(end.startOffset ?? 0, end.endOffset),
    } as const;
    const { nextOffset, isDone } = await this.#propose(topic, topicId, command, waiting);
    // Leases may run in its consumer groups.
    replica.handle.leaderChanged();
    const { replicationFactor = 0 } = replica.machine.state.settings;
    // `default` was there before its settings.
    if (replicationFactor !== replica.entry.replicationFactor) {
      await this.#node.catalogue.submit({
        kind: "target",
        topicId: replica.entry.id,
        replicationFactor,
      });
    }
    const countedBytes = totalBytesOf(replica.machine.state.sizes);
    return { nextOffset, isDone, countedBytes };
  }

  async #propose(
    topic: string,
    topicId: number,
    command: RestoringCommand,
    { caller }: Waiting,
  ): Promise<RestoredOutcome> {
    const { entry, raft } = this.#node.replicas.find(topic, topicId);
    checkStepSource(entry, command.source);
    const bytes = PROPOSAL_BYTES + bytesOf(command);
    const outcome = await raft.propose(command, { bytes, caller });
    if (outcome.kind === "refused") throw refusalError(outcome, topic);
    if (outcome.kind !== "restored") {
      throw new ProglogError(
        "INTERNAL",
        `A restore returned the unexpected outcome ${outcome.kind}`,
      );
    }
    return outcome;
  }
}

type RestoringCommand = Extract<ProposedCommand, { readonly source: string }>;

function bytesOf(command: RestoringCommand): number {
  if ("block" in command) return command.block.length;
  return command.kind === "restore-state" ? command.piece.length : command.state.length;
}

/** Retention must have the archived sizes before the topic becomes available. An end that will be refused changes nothing. */
async function recordRestoredSizes(
  { handle, machine, raft }: LocalReplica,
  source: string,
  { endOffset, sizes = EMPTY_BYTES }: RestoreEnd,
  waiting: Waiting,
): Promise<void> {
  const archived = reading("sizes", () => decodeSizes(sizes));
  // A new leader may not have applied the last blocks yet.
  await raft.readIndex(waiting.caller);
  const { state, sizes: meter, effectiveSettings } = machine;
  if (!state.isRestoring || state.restore?.source !== source || state.nextOffset !== endOffset)
    return;
  const restored = await meter.measureRestored(archived, effectiveSettings.retentionBytes);
  if (restored.length > 0) await handle.recordSizes(restored, waiting);
}

/** See `TopicBackups.read`. @param machine undefined if the replica has been closed */
export async function readBlock(
  topic: BlockSource,
  machine: LocalReplica["machine"] | undefined,
  firstOffset: number,
  before: number,
): Promise<ArchivedBlock> {
  const { nextOffset, firstOffset: start } = topic.status();
  if (before > nextOffset) {
    throw outOfRange(topic.info.name, before, { firstOffset: start, nextOffset });
  }
  // Before the read: compaction may advance during it.
  const state = machine?.state;
  const cleanOffset =
    state?.compaction.endOffset === 0
      ? (machine?.compactor.done.tombstonesMark ?? 0)
      : cleanOffsetOf(topic);
  const run = await topic.readStored(firstOffset, {
    recordsMax: BLOCK_OFFSETS_MAX,
    bytesMax: BLOCK_BYTES_MAX,
    endOffset: Math.min(before, firstOffset + BLOCK_OFFSETS_MAX),
    givesBack: true,
  });
  const endOffset = run.resumeOffset;
  const plain = encodeBlock({ ...run, firstOffset, endOffset });
  run.giveBack?.();
  const compresses = topic.info.effectiveSettings.compression === 1;
  const block = compresses ? compressBlock(plain) : plain;
  const abortedCount = state?.transactions.aborted.countBetween(firstOffset, endOffset) ?? 0;
  const isRemoved = run.count === 0 && abortedCount === 0 && endOffset < before;
  const removedEnd = isRemoved ? await findRemovedEnd(topic, endOffset, before) : undefined;
  // It must also rise if a removal only adds tombstones that an earlier one has passed over.
  const marksBefore = Math.max(
    topic.tombstoneBounds.removedTombstonesEnd,
    topic.tombstoneBounds.cleanOffsetMin ?? 0,
  );
  return { block, endOffset, marksBefore, cleanOffset, abortedCount, removedEnd };
}

/** An offset after `first` up to which there is no record; undefined if there is one at `first`. */
async function findRemovedEnd(
  topic: BlockSource,
  first: number,
  endOffset: number,
): Promise<number | undefined> {
  const run = await topic.readStored(first, { recordsMax: 1, bytesMax: KIB, endOffset });
  return run.count === 0 ? run.resumeOffset : undefined;
}

function cleanOffsetOf({ compaction, tombstoneBounds }: BlockSource): number {
  if (compaction === undefined) return 0;
  const { cleanOffset, endOffset, removedTombstonesEnd } = compaction;
  // A restored topic may lack tombstones that its own compaction has not reached: then `tombstoneBounds` says more than it will do.
  const hasTombstones =
    compaction.tombstoneCount > 0 && removedTombstonesEnd < tombstoneBounds.removedTombstonesEnd;
  return cleanOffset < endOffset || hasTombstones || compaction.isErasing ? 0 : endOffset;
}

/** Whether the replica has applied a split that its server's catalogue lacks. A backup would not name the children. */
export function isAheadOfCatalogue({ entry, machine }: LocalReplica): boolean {
  return splitCountOf(machine.state.lineage) > (partitionOf(entry)?.topic.partitionCount ?? 1);
}

/** The state as it is at the call, up to the stable offset. @throws TOPIC_RESTORING; see `SplitGate.error` */
export async function capturePartition(
  { clock, catalogue: { state: catalogue } }: LocalNode,
  replica: LocalReplica,
): Promise<CapturedPartition> {
  const { entry, machine, handle } = replica;
  if (isAheadOfCatalogue(replica)) throw handle.splitGate.error();
  const { state, status } = machine;
  if (state.isRestoring) throw topicRestoring(entry.name);
  const { startOffset, lastAppendTimeUs = 0 } = state;
  const nowUs = clock.wallUs();
  const settings = withLayout(state.settings, entry.generations);
  return {
    clusterId: catalogue.clusterId,
    topicId: entry.id,
    name: entry.name,
    createTimeUs: entry.createTimeUs,
    partitionCount: partitionOf(entry)?.topic.partitionCount,
    generations: entry.generations?.map(({ id, partitionCount, createTimeUs, isSplit }) => ({
      id,
      partitionCount,
      createTimeUs,
      ...(isSplit && { isSplit }),
    })),
    // While the clock is behind, later records get the time of the last one. A restore to that time must include them,
    // so it must not be the time of this snapshot.
    timeUs: nowUs < lastAppendTimeUs ? lastAppendTimeUs + 1 : nowUs,
    startOffset,
    // It is compared with the size of the archive.
    diskBytes: state.settings.compression === 1 ? status.diskBytes : status.decodedBytes,
    topicsMade: catalogue.topicsMade,
    isGuarded: catalogue.access.isGuarded,
    ...(await captureStable(machine, settings)),
    sizes: encodeSizes(await machine.sizes.measure()),
  };
}

/** @throws FIELD_INVALID; SETTING_INVALID */
function readState(bytes: Uint8Array): PartitionState {
  return reading("state", () => {
    const state = PartitionState.decode(bytes);
    checkRestoredState(state);
    return state;
  });
}

function reading<T>(field: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    if (!(cause instanceof MalformedBytesError)) throw cause;
    throw new ProglogError("FIELD_INVALID", `Cannot read ${field}: ${cause.message}`, {
      metadata: { field },
      cause,
    });
  }
}
