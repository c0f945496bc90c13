import { allOf } from "../../base/all-of.ts";
import { isMalformed } from "../../base/bytes.ts";
import { hasReason, isFatal, ProglogError } from "../../base/errors.ts";
import { generationOf, hasSplit, ownIdOf } from "../../base/generations.ts";
import { allPartitions } from "../../base/partitions.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import { toOffset } from "../../base/units.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { placeOn, type ReplicaRole } from "../../metadata/members.ts";
import { STORED_LEVELS } from "../../metadata/stored-levels.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { isOnlyVoter, isSoleMember } from "../../raft/core.ts";
import { ENTRY_COMMAND, ENTRY_KIND_MAX } from "../../raft/entries.ts";
import { entryMissing, entryUnknown } from "../../raft/errors.ts";
import {
  type Checkpoint,
  type CopiedExtent,
  dropPendingCheckpoint,
  keepCopied,
  readCheckpoint,
  withCopy,
} from "../../storage/checkpoint.ts";
import { readErased } from "../../storage/erased-file.ts";
import { namingPlatformErrors } from "../../storage/errors.ts";
import { checkFrame } from "../../storage/frame.ts";
import {
  CHECKPOINT_NAME,
  ERASED_NAME,
  joinPath,
  keptTopicDir,
  RESTORING_NAME,
  type SeedName,
  SPLIT_NAME,
  TOPICS_DIR,
  TRANSACTIONS_NAME,
  topicDir,
} from "../../storage/layout.ts";
import { Log } from "../../storage/log.ts";
import { emptyExtent, type LogExtent, type LogOptions } from "../../storage/log-types.ts";
import { lastRecordBehind } from "../../storage/recovery.ts";
import { hasSeed, linkFromSeed, readSeed, unlinkSegments } from "../../storage/seed.ts";
import { idBaseOf } from "../../topics/definitions/id-base.ts";
import { effectiveSettings } from "../../topics/definitions/settings.ts";
import { NO_CLOCK } from "../../topics/groups/table.ts";
import { KeyFiles } from "../../topics/keys/key-files.ts";
import { RecentRecords } from "../../topics/reading/recent-records.ts";
import { partitionOf } from "../../topics/records/partitioning.ts";
import { PartitionMachine } from "../../topics/replica/partition-machine.ts";
import { rebuildExtent } from "../../topics/replica/rebuild.ts";
import type { UnfinishedCopy } from "../../topics/replica/received-copy.ts";
import { SeedPause } from "../../topics/replica/seed-pause.ts";
import {
  decodeEntry,
  type PartitionCommand,
  type ProposedCommand,
} from "../../topics/state/commands.ts";
import { restoredKeyErasure } from "../../topics/state/erasure-point.ts";
import { ForgottenState } from "../../topics/state/forgotten.ts";
import { type CommandOutcome, PartitionState } from "../../topics/state/partition-state.ts";
import { parentOf, splitOffsetOf } from "../../topics/state/splits.ts";
import { removedBelow } from "../../topics/state/tombstone-removal.ts";
import type { NodeContext } from "../context.ts";
import { insist } from "../waiting.ts";
import { Checkpointer } from "./checkpointer.ts";
import { readCopiedIndex } from "./copy-file.ts";
import { ReplicaRepair } from "./repair.ts";
import {
  addReplica,
  confIn,
  FIRST_INDEX,
  FIRST_TERM,
  fromTheStart,
  KNOWS_NOTHING,
  loadCheckpoint,
  type Place,
  type ReplicaBeginning,
  readSaved,
  removeDirectory,
  restoreCommit,
  settlePending,
  settleSecond,
  syncDirectory,
} from "./replica-files.ts";
import { saveSeed, splitOfChild } from "./seeds.ts";

/** A topic of which this node has a replica, or will have one. */
export interface LocalEntry extends CatalogueEntry {
  /** Of the replica here; a Raft id. */
  readonly replicaId: number;
}

/** Undefined when the catalogue has no replica of the topic on the node. */
export function localEntry(entry: CatalogueEntry, nodeId: string): LocalEntry | undefined {
  const place = placeOn(entry, nodeId);
  return place === undefined ? undefined : { ...entry, replicaId: place.replicaId };
}

export type PartitionCheckpointer = Checkpointer<CommandOutcome, ProposedCommand, PartitionMachine>;

/**
 * Makes the replica of a new topic.
 * @param seed absent unless it is the child of a split that begins with its parent's files
 * @throws STORE_CORRUPT when an attempt before this one came so far, and its files are damaged since
 */
export async function createPartition(
  context: NodeContext,
  entry: LocalEntry,
  seed?: SeedName,
): Promise<PartitionCheckpointer> {
  // An attempt before this one may have come so far.
  const isBegun = context.journal.replica(entry.replicaId) !== undefined;
  if (isBegun) return await openPartition(context, entry);
  const isEmpty = await clearDirectory(context, entry);
  if (seed !== undefined) return await createChild(context, entry, seed);
  const state = firstStateOf(entry).encode();
  await addReplica(context, placeOf(entry), beginningOf(entry), state, !isEmpty);
  const found = { ...nothingApplied(entry), isUnsaved: false };
  return await openFound(context, entry, found, { isNew: true, isEmpty });
}

/** The child's log continues after the entry of the split, so that the indexes and terms in its frames and its state stay valid. */
async function createChild(
  context: NodeContext,
  entry: LocalEntry,
  seed: SeedName,
): Promise<PartitionCheckpointer> {
  const { fs, journal } = context;
  let found: FoundPartition;
  try {
    const [parents] = await allOf(readSeed(fs, seed), linkFromSeed(fs, seed, topicDir(entry.id)));
    const checkpoint = childCheckpointOf(entry, parents);
    // Decoded again, as after a restart: the encoding omits tables that the child has left unused.
    found = { ...atCheckpoint(entry, checkpoint), conf: firstMembersOf(entry).conf };
    const { startOffset, nextOffset, extent, state } = checkpoint;
    const inherited = { startOffset, nextOffset, extent };
    await addReplica(context, placeOf(entry), found, state, true, inherited);
  } catch (error) {
    // The links would outlive the topic if it were deleted before the next attempt.
    if (!isFatal(error) && journal.replica(entry.replicaId) === undefined)
      await removeDirectory(fs, entry.id);
    throw error;
  }
  return await openFound(context, entry, found, { isNew: true });
}

function childCheckpointOf(entry: LocalEntry, parents: Checkpoint): Checkpoint {
  const { state } = atCheckpoint(entry, parents);
  state.becomeChild(partitionOf(entry)?.index ?? 0);
  return { ...parents, state: state.encode() };
}

/**
 * A crash may have left the beginnings of this very replica, or what a replica before it held that the journal has
 * removed already: that is deleted. Other files were put there by a person: they are renamed.
 *
 * @returns true when there is no directory
 */
async function clearDirectory(context: NodeContext, entry: LocalEntry): Promise<boolean> {
  const { fs, journal, logger } = context;
  const dir = topicDir(entry.id);
  if (!(await fs.exists(dir))) return true;
  const checkpoint = await readCheckpoint(fs, dir);
  const isOurs = typeof checkpoint === "object" && checkpoint.partitionId === entry.id;
  const owner = isOurs ? checkpoint.replicaId : entry.replicaId;
  const names = await fs.list(dir);
  const isReplaced = owner !== entry.replicaId && journal.replica(owner) === undefined;
  if (isReplaced || (names.includes(SPLIT_NAME) && isUnfinishedChild(entry, checkpoint))) {
    await removeDirectory(fs, entry.id);
    return true;
  }
  const isUsed =
    (typeof checkpoint === "object" && checkpoint.appliedIndex > FIRST_INDEX) ||
    names.some((name) => name.endsWith(".log"));
  if (!isUsed) return false;
  const kept = keptTopicDir(entry.id);
  if (await fs.exists(kept))
    throw damaged(entry, `both "${dir}" and "${kept}" contain records of another topic`);
  await namingPlatformErrors(`rename the directory "${dir}"`, () => fs.rename(dir, kept));
  await syncDirectory(fs, TOPICS_DIR);
  logger.warn(
    "The directory for a new topic already contained unknown records; renamed it to keep them",
    {
      topic: entry.name,
      dir: kept,
    },
  );
  return true;
}

/** Whether a directory with this checkpoint has no more than a seed has given it. */
function isUnfinishedChild(entry: LocalEntry, checkpoint: Checkpoint | undefined | "damaged") {
  if (splitOfChild(entry) === undefined || checkpoint === "damaged") return false;
  if (checkpoint === undefined) return true;
  if (checkpoint.replicaId !== entry.replicaId) return false;
  return atCheckpoint(entry, checkpoint).state.lineage?.raftIndex === checkpoint.appliedIndex;
}

/**
 * Opens a topic's replica at its checkpoint, or without one. Later entries of the journal are not applied yet.
 *
 * @throws STORE_CORRUPT when the directory or a file in it is missing or damaged and cannot be restored from the
 *   journal; nothing is cut off then
 */
export async function openPartition(
  context: NodeContext,
  entry: LocalEntry,
): Promise<PartitionCheckpointer> {
  const { fs, journal } = context;
  const { id: partitionId, replicaId } = entry;
  const dir = topicDir(partitionId);
  const copied = await settlePending(context, placeOf(entry));
  const checkpoint = await loadCheckpoint(context, placeOf(entry));
  if (checkpoint === undefined || checkpoint === "damaged") {
    const isWhole = isAllJournalled(context, entry);
    const hasDirectory = await fs.exists(dir);
    if (!isWhole && !hasDirectory) throw damaged(entry, `its directory "${dir}" is missing`);
    if (copied === undefined && isWhole && hasDirectory) {
      await refuseLostEntries(context, entry, nothingApplied(entry));
    }
    return await openFound(context, entry, await withoutCheckpoint(context, entry));
  }
  if (checkpoint.partitionId !== partitionId || checkpoint.replicaId !== replicaId) {
    const held = `replica ${checkpoint.replicaId} of topic ${checkpoint.partitionId}`;
    throw damaged(entry, `"${dir}" contains ${held}`);
  }
  if (journal.firstIndex(replicaId) > checkpoint.appliedIndex + 1) {
    context.logger.warn("A topic's checkpoint is too old to continue from the journal", { dir });
    return await openFound(context, entry, await withoutCheckpoint(context, entry));
  }
  const found = atCheckpoint(entry, checkpoint);
  if (copied === undefined) await refuseLostEntries(context, entry, found);
  const isRestored = found.state.restore?.isDone === true;
  // A crash may have left it, and the journal is about to drop what it needs.
  if (isRestored && (await fs.exists(joinPath(dir, RESTORING_NAME))))
    await dropPendingCheckpoint(fs, dir, RESTORING_NAME);
  const hasSecond = !isRestored && (await settleSecond(fs, checkpoint));
  return await openFound(context, entry, found, { copied, hasSecond });
}

function placeOf({ id, replicaId }: LocalEntry): Place {
  return { partitionId: id, replicaId };
}

/** The state in which a topic's replica is opened, before later entries of the journal are applied. */
interface FoundPartition extends ReplicaBeginning {
  readonly state: PartitionState;
  readonly extent: LogExtent;
  /** False when it is exactly what the checkpoint on disk says. */
  readonly isUnsaved: boolean;
}

/** It depends only on what the catalogue had when the partition was created, so all replicas get the same. */
function firstStateOf(entry: LocalEntry): PartitionState {
  if (entry.restoreSource !== undefined) return PartitionState.awaitingRestore(entry.settings);
  const state = PartitionState.empty(entry.settings);
  const generation = generationOf(entry.generations, partitionOf(entry)?.index ?? 0);
  if (generation === undefined) return state;
  const topicsBefore = generation.topicsBefore + entry.id - generation.id;
  const idBase = idBaseOf(entry.createTimeUs, topicsBefore);
  const shared = {
    kind: "create-group",
    offset: 0,
    topicsBefore,
    idBase,
    mayOversubscribe: true,
  } as const;
  for (const { name, settings, createTimeUs } of generation.groups)
    state.groups.apply({ ...shared, group: name, settings }, NO_CLOCK, createTimeUs);
  return state;
}

/** A replica without any applied entry in its files. */
function nothingApplied(entry: LocalEntry): FoundPartition {
  const state = firstStateOf(entry);
  return { state, extent: { segments: [] }, ...beginningOf(entry), isUnsaved: true };
}

/** The first state of the replica here: that of a new topic, or an empty one when the replica was added later or lacks its seed. */
function beginningOf(entry: LocalEntry): ReplicaBeginning {
  const isInitial = entry.initial.some((place) => place.replicaId === entry.replicaId);
  return isInitial && splitOfChild(entry) === undefined ? firstMembersOf(entry) : KNOWS_NOTHING;
}

function firstMembersOf({ initial }: LocalEntry): ReplicaBeginning {
  const idsOf = (role: ReplicaRole) =>
    initial.filter((place) => place.role === role).map((place) => place.replicaId);
  return fromTheStart(idsOf("voter"), idsOf("learner"));
}

function atCheckpoint({ name }: LocalEntry, checkpoint: Checkpoint): FoundPartition {
  const { extent, appliedIndex, appliedTerm } = checkpoint;
  const read = () => PartitionState.decode(checkpoint.state);
  const state = readSaved(`the state of topic "${name}"`, read, { topic: name });
  const conf = confIn(checkpoint.confState);
  // One of its two checkpoints may be lost.
  return { state, extent, appliedIndex, appliedTerm, conf, isUnsaved: state.isRestoring };
}

/** What is known of a replica's files. */
interface FoundFiles {
  /** The beginning of a copy. */
  readonly copied?: CopiedExtent | undefined;
  /** The directory has a second checkpoint. */
  readonly hasSecond?: boolean;
  /** The replica was made a moment ago. */
  readonly isNew?: boolean;
  /** The directory has no records, nor what is left of any. */
  readonly isEmpty?: boolean;
}

async function openFound(
  context: NodeContext,
  entry: LocalEntry,
  found: FoundPartition,
  { copied, hasSecond = false, isNew = false, isEmpty = false }: FoundFiles = {},
): Promise<PartitionCheckpointer> {
  const { fs, logger, clock, settings, openSegments, listener } = context;
  const { state, appliedIndex, appliedTerm, conf, isUnsaved } = found;
  const dir = topicDir(entry.id);
  const effective = effectiveSettings(state.settings, settings.topicDefaults);
  const options = {
    fs,
    dir,
    logger,
    clock,
    openSegments,
    batchCache: context.batchCache,
    blockCache: context.keyMemory.blocks,
    segmentBytesMax: effective.maxSegmentBytes,
    segmentRecordsMax: effective.maxSegmentRecords,
    pendingBytesMax: settings.topicInFlightBytesMax,
    pieceBytesMax: settings.pieceBytesMax,
    writeBuffer: context.writeBuffer,
    onFailure: (error: unknown) => listener.failed(error, entry.id),
    check: checkFrame,
  };
  const missingSeed = isNew ? undefined : await missingSeedOf(context, entry, found);
  const { log, unfinishedCopy } = isEmpty
    ? { log: Log.begin(options), unfinishedCopy: undefined }
    : await openLog(options, found, copied);
  const hasCopied = unfinishedCopy !== undefined;
  if (log.recovery.rebuiltIndexes > 0)
    logger.warn("Rebuilt a missing or corrupt segment index", { dir });
  if (log.nextOffset !== state.nextOffset && !hasCopied) {
    await log.close();
    throw damaged(entry, `its files end at offset ${log.nextOffset}, expected ${state.nextOffset}`);
  }
  if (log.nextOffset > 0) await loadQuarantine(context, entry, found, log);
  const { id: partitionId, replicaId, name } = entry;
  const onCheckpointDue = () => listener.checkpointWanted(replicaId);
  const recent = new RecentRecords(context.recentMemory, settings.topicRecentBytesMax);
  const repair = new ReplicaRepair(context, name, log, () => partition);
  // The copied records are gone; but until the next checkpoint a power cut may bring them back.
  const nothing = { partitionId, snapshotIndex: 0, extent: emptyExtent(toOffset(0)) };
  const onCutOff = () => insist(partition, context, () => keepCopied(fs, dir, nothing));
  const seedPause = new SeedPause(() => void saveSeed(context, partition, seedPause));
  const keyFiles = new KeyFiles({
    fs,
    topic: entry,
    dir,
    memory: context.keyMemory,
    logger,
    fileRecords: settings.keyFileRecords,
    spareBytes: 2 * settings.journalFileBytes,
    inheritedEnd: () => splitOffsetOf(state.lineage),
    whenSeeded: () => seedPause.ended,
  });
  const machine = new PartitionMachine({
    name,
    log,
    unfinishedCopy,
    state,
    recent,
    keyFiles,
    seedPause,
    onKeysErased: (delayMs) => listener.keysErased(delayMs),
    onFirstKeyRead: () => listener.readByKey(partitionId),
    backlogMemory: context.backlogMemory,
    repair,
    clock,
    onCheckpointDue,
    onCutOff,
    buffers: context.buffers,
    hasLevel: context.hasLevel,
    otherTimesUs: (lifetimeMs) => context.clockWatch.otherTimesUs(lifetimeMs),
    defaults: settings.topicDefaults,
    splitBytesMin: settings.splitBytesMin,
  });
  // Key files may have been written without the quarantined records.
  if (log.quarantine.ranges.length > 0) await machine.discardIndexes();
  const partition: PartitionCheckpointer = new Checkpointer(context, machine, {
    partitionId,
    replicaId,
    name: `topic "${entry.name}"`,
    appliedIndex,
    appliedTerm,
    conf,
    isUnsaved,
    hasCopied,
    hasSecond: hasSecond || state.isRestoring,
    // A new one has acknowledged nothing.
    mayHaveLost: !isNew && context.unsynced.mayHaveLost,
  });
  if (missingSeed !== undefined) seedPause.begin(missingSeed.count, { isResumed: true });
  void repair.repairQuarantined();
  return partition;
}

/** The seed that the replica has yet to write. No foreign record is removed before the next entry, so its files still have them all. */
async function missingSeedOf(
  { fs, journal }: NodeContext,
  { id: partitionId, generations }: LocalEntry,
  { state: { lineage }, appliedIndex }: FoundPartition,
): Promise<SeedName | undefined> {
  if (lineage?.raftIndex !== appliedIndex || parentOf(lineage) !== undefined) return undefined;
  // A process that was killed may have got no further than renaming it.
  await syncDirectory(fs, TOPICS_DIR);
  const { count = 0, countBefore = 0 } = lineage.splits.at(-1) ?? {};
  const children = allPartitions(count).filter(
    (one) => one >= countBefore && one % countBefore === lineage.partition,
  );
  const createdIds = new Set(journal.replicas().map((one) => one.partitionId));
  const isCreated = (child: number) =>
    generationOf(generations, child) && createdIds.has(ownIdOf(0, generations, child));
  if (children.every(isCreated)) return undefined;
  // The sender of a snapshot may have removed the foreign records.
  if ((await readCopiedIndex(fs, partitionId)) === appliedIndex) return undefined;
  const seed = { partitionId, count };
  return (await hasSeed(fs, seed)) ? undefined : seed;
}

/** Finds the records that an offline repair has quarantined, and gives them up if the topic has no other replica. */
async function loadQuarantine(
  { logger }: NodeContext,
  { name: topic, replicaId, replicas, leaving }: LocalEntry,
  { conf }: FoundPartition,
  log: Log,
): Promise<void> {
  try {
    await log.quarantine.load();
  } catch (error) {
    await log.close();
    throw error;
  }
  if (replicas.length + leaving.length > 1 || !isSoleMember(conf, replicaId)) return;
  for (const { first: firstOffset, end: endOffset } of await log.quarantine.acceptLoss())
    logger.warn("No other replica has these quarantined records", {
      topic,
      firstOffset,
      endOffset,
    });
}

/** Opens the log at its checkpoint, with the copied records after it if the copy can continue. */
async function openLog(
  options: LogOptions,
  { state: { startOffset }, extent }: FoundPartition,
  copied: CopiedExtent | undefined,
): Promise<{ readonly log: Log; readonly unfinishedCopy?: UnfinishedCopy }> {
  const { dir, logger } = options;
  const { snapshotIndex = 0 } = copied ?? {};
  // Records of an unknown snapshot may be too new for the next one.
  const all = copied && snapshotIndex > 0 && withCopy({ extent, startOffset }, copied.extent);
  if (all) {
    const { before, hasGap } = all;
    const firstOffset = hasGap ? (all.extent.segments[0]?.base ?? 0) : 0;
    try {
      const log = await Log.openAt(options, all.extent, hasGap ? before : undefined);
      return { log, unfinishedCopy: { before, snapshotIndex, firstOffset } };
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      logger.warn(
        "A partial copy of a topic is missing or corrupt; restarting the copy",
        { dir },
        error,
      );
    }
  }
  const log = await Log.openAt(options, extent);
  if (copied === undefined) return { log };
  // The copied records were cut off. The note about them goes when that is durable, and before anything is appended:
  // without it, records that a power cut brings back would look as if the journal had lost their entries.
  try {
    await log.sync();
    await dropPendingCheckpoint(options.fs, dir);
  } catch (error) {
    await log.close();
    throw error;
  }
  return { log };
}

/**
 * To be called before a topic is opened that has no copy under way, since opening cuts off what the journal does not
 * have. A replica that has lost entries which it had acknowledged must not vote either: it is set aside, and
 * replaced by a new one where others have the topic. Otherwise the records prove that their entries were committed.
 *
 * @throws STORE_CORRUPT when the topic's records prove that the journal has lost its end; nothing was changed
 */
async function refuseLostEntries(
  { fs, journal, unsynced, storedLevel, logger }: NodeContext,
  entry: LocalEntry,
  { extent, appliedIndex, conf }: FoundPartition,
): Promise<void> {
  if (!journal.recovery.isAlwaysSynced || unsynced.wasFound) return;
  const { id, replicaId, name } = entry;
  const lastIndex = Math.max(journal.lastIndex(replicaId), appliedIndex);
  const provenIndex = (await provenEntry(fs, { partitionId: id, extent })) ?? 0;
  // Data of level 1 does not note that a copy is under way.
  const notesCopies = storedLevel() >= STORED_LEVELS.journalRecovery;
  if (provenIndex <= lastIndex) {
    const needsCommit = provenIndex > appliedIndex && !isOnlyVoter(conf, replicaId) && notesCopies;
    if (needsCommit) await restoreCommit(journal, replicaId, provenIndex);
    return;
  }
  if (!isOnlyVoter(conf, replicaId) && !notesCopies) {
    const fields = { topic: name, provenIndex, lastIndex };
    logger.warn("A topic has records beyond the end of the journal; discarding them", fields);
    return;
  }
  throw damaged(
    entry,
    `its records extend to entry ${provenIndex}, but the journal ends at entry ${lastIndex}, so the end of the journal is corrupt or missing. ` +
      `To save the records, run "proglog log import DATA-DIR/${topicDir(id)} OTHER-TOPIC"`,
  );
}

/**
 * Says which entry a replica must have had in its journal. An entry reaches its topic's files only
 * when it is synced in the journal: a journal that ends before that of the last record has lost its end. Where
 * there is a copy from a peer, or the journal is written without syncs, that does not hold.
 *
 * @returns undefined when there is no record behind the checkpoint, or it says nothing
 */
export async function provenEntry(
  fs: FileSystem,
  { partitionId, extent }: Pick<Checkpoint, "partitionId" | "extent">,
): Promise<number | undefined> {
  const last = await lastRecordBehind(fs, topicDir(partitionId), extent);
  // Which entry a removed record came with is only a guess of the repair that put it aside.
  return last?.kind === "record" ? last.raftIndex : undefined;
}

/** True when the journal still has every entry of the replica: its files can be written again. */
function isAllJournalled({ journal }: NodeContext, entry: LocalEntry): boolean {
  return journal.firstIndex(entry.replicaId) - 1 === beginningOf(entry).appliedIndex;
}

/**
 * Finds what a topic's replica is when its checkpoint is lost. If the journal has every entry,
 * nothing is lost. Else the frames say what was applied, and what only the checkpoint knew is
 * forgotten.
 *
 * @throws STORE_CORRUPT when records may be missing, or when an entry of the journal was decided
 *   by what is forgotten; JOURNAL_CORRUPT
 */
async function withoutCheckpoint(context: NodeContext, entry: LocalEntry): Promise<FoundPartition> {
  const { fs, journal, logger } = context;
  const { replicaId, settings } = entry;
  const dir = topicDir(entry.id);
  const file = joinPath(dir, CHECKPOINT_NAME);
  const isMarkedSplit = await fs.exists(joinPath(dir, SPLIT_NAME));
  if (isAllJournalled(context, entry)) {
    if (await hasErased(context, entry)) throw transactionsLost(entry);
    // Opening would truncate the first segment, which other partitions may share.
    if (isMarkedSplit) await unlinkSegments(fs, dir);
    // As a power cut leaves a new topic, and a few more are no reason to warn.
    const fields = { topic: entry.name, dir };
    logger.info("A topic has no checkpoint; recovering it entirely from the journal", fields);
    return nothingApplied(entry);
  }
  const savedIndex = journal.firstIndex(replicaId) - 1;
  if (await fs.exists(joinPath(dir, RESTORING_NAME))) throw restoreLost(entry);
  if (!isAlone(entry)) {
    throw damaged(entry, `"${file}" is lost, and it held the membership of the topic's replicas`);
  }
  if (isMarkedSplit || hasSplit(entry.generations))
    throw damaged(
      entry,
      `"${file}" is lost, and it said which records a split has left here. ${REMEDY}`,
    );
  if (isServerTopic(entry.name) || (await fs.exists(joinPath(dir, TRANSACTIONS_NAME))))
    throw transactionsLost(entry);
  const erased = await readErased(fs, dir);
  if (erased === "invalid") {
    const what = `"${joinPath(dir, ERASED_NAME)}", which says how far deleted keys are erased`;
    throw damaged(entry, `"${file}" is lost, and ${what}, is corrupt. ${REMEDY}`);
  }
  const rebuilt = await rebuildExtent(fs, dir, savedIndex);
  const { extent, startOffset, nextOffset, lastAppendTimeUs, timeResets, damage } = rebuilt;
  const appliedIndex = rebuilt.appliedIndex ?? 0;
  if (appliedIndex < savedIndex || appliedIndex > journal.lastIndex(replicaId)) {
    throw damaged(
      entry,
      `"${file}" is lost, the records extend to entry ${rebuilt.appliedIndex ?? "none"}, ` +
        `and the journal begins after entry ${savedIndex}${damage === undefined ? "" : ` (${damage.message})`}. ${REMEDY}`,
      damage,
    );
  }
  // A checkpoint that was newer than the journal's mark may have let files go.
  if (appliedIndex > savedIndex && !(await isTrimmed(context, replicaId, startOffset))) {
    throw damaged(entry, `"${file}" is lost, and so are the records before offset ${startOffset}`);
  }
  await refuseForgotten(context, entry, appliedIndex, rebuilt.erasedEnd);
  logger.error(
    "A topic's checkpoint is lost. Its records are intact, but its producers, record IDs, consumer groups, fencing token, setting changes and trims up to this entry are lost",
    { topic: entry.name, dir, startOffset, nextOffset, appliedIndex },
  );
  const state = new PartitionState({
    settings,
    startOffset,
    nextOffset,
    lastAppendTimeUs,
    timeResets,
    // Settings are forgotten: compaction may have removed records that the window seems to have.
    conflictFloor: nextOffset,
    compactedTo: Math.min(rebuilt.compactedEnd, erased?.compactedTo ?? nextOffset),
    ...(erased && {
      tombstoneRemoval: removedBelow(erased, Math.min(erased.tombstonesBefore ?? 0, nextOffset)),
      // No other part of the state accounts for the gaps that compaction has not left.
      keyErasure: restoredKeyErasure(
        { ...erased, recordsEnd: Math.max(erased.recordsEnd, rebuilt.compactedEnd) },
        nextOffset,
      ),
    }),
    delays: rebuilt.delays,
    firstTtlOffset: rebuilt.firstTtlOffset,
    deletionsEnd: Math.min(rebuilt.deletionsEnd, nextOffset),
  });
  const appliedTerm = journal.termAt(replicaId, appliedIndex) ?? FIRST_TERM;
  const { conf } = beginningOf(entry);
  return { state, extent, appliedIndex, appliedTerm, conf, isUnsaved: true };
}

/** True when the replica here has always been the only one. */
function isAlone({ initial, placementVersion }: LocalEntry): boolean {
  return initial.length === 1 && placementVersion === 1;
}

/** True when the journal has a trim of all records before `offset`. */
async function isTrimmed(
  context: NodeContext,
  replicaId: number,
  offset: number,
): Promise<boolean> {
  const savedIndex = context.journal.firstIndex(replicaId) - 1;
  for await (const { commands } of entriesAfter(context, replicaId, savedIndex)) {
    const isTrim = (command: PartitionCommand) =>
      (command.kind === "trim" || command.kind === "trim-counted") &&
      command.beforeOffset >= offset;
    if (commands.some(isTrim)) return true;
  }
  return false;
}

/** True if the journal would bring back aborted records that this replica may have reported as erased. */
async function hasErased(context: NodeContext, entry: LocalEntry): Promise<boolean> {
  const isErasure = (one: PartitionCommand) =>
    one.kind === "transaction" && one.command.kind === "erase-aborted";
  const { appliedIndex } = beginningOf(entry);
  for await (const { commands } of entriesAfter(context, entry.replicaId, appliedIndex))
    if (commands.some(isErasure)) return true;
  return false;
}

/** Throws when an entry after `appliedIndex` would come out otherwise than its callers were told. */
async function refuseForgotten(
  context: NodeContext,
  entry: LocalEntry,
  appliedIndex: number,
  erasedEnd: number,
): Promise<void> {
  const { id, replicaId } = entry;
  const forgotten = new ForgottenState(appliedIndex, entry.settings.stampWriter === 1, erasedEnd);
  for await (const { index, commands } of entriesAfter(context, replicaId, appliedIndex)) {
    for (const command of commands) {
      const what = forgotten.decided(command);
      if (what === undefined) continue;
      if (what === "restore") throw restoreLost(entry);
      if (what === "transactions") throw transactionsLost(entry);
      throw damaged(
        entry,
        `"${joinPath(topicDir(id), CHECKPOINT_NAME)}" is lost, including the ${what} ` +
          `that determined whether entry ${index} of the journal was appended. ${REMEDY}`,
      );
    }
  }
}

async function* entriesAfter(
  { journal }: NodeContext,
  replicaId: number,
  appliedIndex: number,
): AsyncGenerator<{ readonly index: number; readonly commands: readonly PartitionCommand[] }> {
  const lastIndex = journal.lastIndex(replicaId);
  let next = appliedIndex + 1;
  for await (const { index, kind, payload } of journal.entries(replicaId, next)) {
    if (index !== next) throw entryMissing(replicaId, next, index);
    if (kind > ENTRY_KIND_MAX) throw entryUnknown(replicaId, index, kind);
    if (kind === ENTRY_COMMAND) yield { index, commands: commandsOf(payload) };
    next += 1;
  }
  if (next !== lastIndex + 1) throw entryMissing(replicaId, next, lastIndex);
}

/** The commands of an entry; none if it cannot be read: all replicas skip it. */
function commandsOf(payload: Uint8Array): readonly PartitionCommand[] {
  try {
    return decodeEntry(payload).commands;
  } catch (error) {
    if (isMalformed(error)) return [];
    throw error;
  }
}

const REMEDY = 'Restore that file, or save the records with "proglog log import"';

function transactionsLost(entry: LocalEntry): ProglogError {
  return damaged(
    entry,
    `"${joinPath(topicDir(entry.id), CHECKPOINT_NAME)}" is lost, and it held the outcomes of transactions. ` +
      "Restore that file, or see docs/operations/corruption.md",
  );
}

/** The error for a topic of which nothing says how much of it a restore has brought. */
function restoreLost(entry: LocalEntry): ProglogError {
  return damaged(
    entry,
    `"${joinPath(topicDir(entry.id), CHECKPOINT_NAME)}" was lost during a restore, so the topic may be incomplete. ` +
      `If "proglog archive verify" passes for its archive, delete it with "proglog topic delete", and restore it again`,
  );
}

/** @returns the STORE_CORRUPT of a topic that is left as it is */
function damaged(entry: CatalogueEntry, state: string, cause?: unknown): ProglogError {
  return new ProglogError(
    "STORE_CORRUPT",
    `Cannot open topic "${entry.name}" (ID ${entry.id}): ${state}. Nothing was changed`,
    { metadata: { topic: entry.name, offset: "" }, cause },
  );
}
