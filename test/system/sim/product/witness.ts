import assert from "node:assert/strict";
import { fromBinary } from "@bufbuild/protobuf";
import { STREAM_STATE_PREFIX } from "../../../../src/base/partitions.ts";
import type { LocalReplica } from "../../../../src/cluster/replicas/reconciler.ts";
import { RecordSchema } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../../src/topics/definitions/names.ts";
import { findCopy, findKept } from "../../../../src/topics/delays/copies.ts";
import { oldestOpenOf } from "../../../../src/topics/groups/lag.ts";
import { partitionOf } from "../../../../src/topics/records/partitioning.ts";
import { erasesKeys } from "../../../../src/topics/state/erasure-point.ts";
import type { PartitionState } from "../../../../src/topics/state/partition-state.ts";
import { firstOffsetOf } from "./boundaries/start.ts";
import type { Cluster } from "./cluster.ts";
import { describe, type Entry, fromWire, type Moment, TopicHistory } from "./history.ts";
import { erasureOf } from "./keys/applied-erasure.ts";

/** Topics with this prefix are too large for a history. Their actors check them. */
export const UNWATCHED_PREFIX = "bulk-";

/** Servers measure their peers' clocks through links with uneven delays. */
const CLOCK_ERROR_US = 20_000;

const READ_LIMITS = { recordsMax: 10_000, bytesMax: 2 ** 24 };

interface Watched {
  readonly topic: TopicHistory;
  /** The Raft index of the last command that is in the history. */
  index: number;
  isReading: boolean;
}

/**
 * Writes the history of every topic. After each step of the clock it reads what any replica has newly applied, so it
 * has each record before a client hears of it and before compaction or a deletion removes it. Actors
 * compare what the API tells them with its histories.
 */
export class Witness {
  /** Called for each record that is appended. For one of a transaction, that is when its partition commits it. */
  onAppended = (_topic: TopicHistory, _entry: Entry): void => {};
  /** Called for each copy of a delayed record, before it is in the history. */
  onReleased = (_topic: TopicHistory, _copy: Entry, _originalOffset: number): void => {};
  /** Called when a restore is complete, before any client can use the topic. */
  onRestored = (_topic: TopicHistory, _records: readonly Entry[]): void => {};
  /** Judges a rise of the first offset, before `moment` is in the history. */
  onTrimmed = (topic: TopicHistory, moment: Moment): void => this.#checkRemoved(topic, moment);
  readonly #cluster: Cluster;
  readonly #report: (text: string) => void;
  readonly #watched = new Map<number, Watched>();

  constructor(cluster: Cluster, report: (text: string) => void) {
    this.#cluster = cluster;
    this.#report = report;
  }

  /** All topics that there have been, oldest first. */
  get topics(): TopicHistory[] {
    const topics = Array.from(this.#watched.values(), ({ topic }) => topic);
    return topics.sort((left, right) => left.id - right.id);
  }

  /** Those that clients can use now. */
  get usable(): TopicHistory[] {
    return this.topics.filter(({ isDeleted, isRestoring }) => !isDeleted && !isRestoring);
  }

  /** The histories of all partitions of the topics of a name that may have existed at some time since `sinceUs`. */
  named(name: string, sinceUs = 0): TopicHistory[] {
    return this.topics.filter((topic) => topic.whole.name === name && topic.deletedUs >= sinceUs);
  }

  /** The usable histories of a name: one for each partition. */
  usableNamed(name: string): TopicHistory[] {
    return this.usable.filter(({ whole }) => whole.name === name);
  }

  /** @returns true when it has begun to read: let pending promises run before the next step */
  look(): boolean {
    let isReading = false;
    for (const machine of this.#cluster.machines) {
      for (const open of this.#cluster.nodeOf(machine)?.work.replicas.list() ?? []) {
        const { name } = open.entry;
        if (name === TRANSACTIONS_TOPIC_NAME || name.startsWith(UNWATCHED_PREFIX)) continue;
        const watched = this.#watched.get(open.entry.id) ?? this.#add(open);
        if (watched.isReading || open.raft.lastCommandIndex <= watched.index) continue;
        isReading = true;
        void this.#read(watched, open, () => machine.isStaying && !open.checkpointer.isStopped);
      }
    }
    return isReading;
  }

  /** Adds all partitions of the topic, because they are created together. One that is added later stands alone. */
  #add({ entry, machine }: LocalReplica): Watched {
    const { id, name } = entry;
    const partitioned = entry.generations === undefined ? partitionOf(entry)?.topic : undefined;
    const whole = partitioned ?? { id, name, partitionCount: 1, isByKey: true };
    for (const topic of TopicHistory.allOf(whole, this.#cluster.clock.wallUs())) {
      topic.initialOffset = firstOffsetOf(entry);
      topic.clockErrorUs = this.#cluster.machines.length > 1 ? CLOCK_ERROR_US : 0;
      topic.isRestoring = machine.state.isRestoring;
      this.#watched.set(topic.id, { topic, index: -1, isReading: false });
    }
    return this.#watched.get(id) ?? assert.fail(`No history has the ID of ${name}`);
  }

  async #read(
    watched: Watched,
    { machine, raft }: LocalReplica,
    isServed: () => boolean,
  ): Promise<void> {
    const { topic } = watched;
    const { state, effectiveSettings, unfiltered: reader } = machine;
    const index = raft.lastCommandIndex;
    if (state.isRestoring) {
      topic.isRestoring = true;
      watched.index = index;
      return;
    }
    const moment = momentOf(machine, this.#cluster.clock.wallUs());
    const isAtWork = erasesKeys(state);
    const isRestored = state.restore !== undefined && !topic.isRestored;
    const hidden = hiddenOf(state, topic.now.nextOffset);
    const written: Entry[] = [];
    const copies: (Entry & { readonly originalOffset: number })[] = [];
    watched.isReading = true;
    try {
      let offset = Math.max(topic.now.logEndOffset, moment.firstOffset);
      while (offset < moment.logEndOffset) {
        const run = await reader.readRun(offset, {
          ...READ_LIMITS,
          endOffset: moment.logEndOffset,
        });
        for (let at = 0; at < run.count; at += 1) {
          const kept = { jobOffset: 0, distance: 0, appendTimeUs: 0, start: 0 };
          if (findKept(run.bytes, run.starts[at] ?? 0, run.ends[at] ?? 0, kept)) {
            topic.kept.add(kept.jobOffset);
            continue;
          }
          const found = { originalOffset: 0, start: run.starts[at] ?? 0 };
          const isCopy = findCopy(run.bytes, found.start, run.ends[at] ?? 0, found);
          const record = fromBinary(RecordSchema, run.bytes.subarray(found.start, run.ends[at]));
          const entry = fromWire(run.offsets[at] ?? 0, run.appendTimesUs[at] ?? 0, record);
          if (isCopy)
            copies.push({
              ...entry,
              originalOffset: found.originalOffset,
              isCancellation: found.start === run.ends[at],
            });
          else written.push(entry);
        }
        offset = run.resumeOffset;
      }
    } catch (error) {
      // If the replica has stopped meanwhile, another one has the same records, or this one after its restart.
      if (isServed()) this.#report(`A replica cannot read ${topic}: ${error}`);
      return;
    } finally {
      watched.isReading = false;
    }
    watched.index = index;
    topic.hasCompaction ||= effectiveSettings.compaction !== 0;
    topic.isCompacted ||= topic.hasCompaction;
    topic.hasErasedKeys ||= isAtWork;
    topic.hasErasedAll ||= moment.erasesAll;
    if (!isAtWork)
      topic.plainlyCompactedTo = Math.max(topic.plainlyCompactedTo, moment.compactedTo);
    topic.retentionMs = effectiveSettings.retentionAgeMs;
    topic.tombstoneRetentionMs = Math.min(
      topic.tombstoneRetentionMs,
      effectiveSettings.deletionRetentionMs,
    );
    topic.showsAppendTime = effectiveSettings["message.timestamp.type"] === "LogAppendTime";
    topic.recordLimits.add(effectiveSettings.maxRecordBytes);
    const records = decide(topic, written, hidden, moment);
    this.#checkKeys(topic, records);
    for (const found of copies) {
      const { originalOffset } = found;
      const { content = "" } = topic.entries.get(originalOffset) ?? {};
      const copy = found.isCancellation ? { ...found, content } : found;
      if (!isRestored) this.onReleased(topic, copy, originalOffset);
      topic.copies.set(copy);
    }
    if (isRestored) {
      topic.isRestored = true;
      topic.isRestoring = false;
      topic.moments.splice(0, Number.POSITIVE_INFINITY, moment);
      this.onRestored(topic, records);
    } else {
      const { firstOffset, nextOffset } = moment;
      if (firstOffset < topic.now.firstOffset || nextOffset < topic.now.nextOffset)
        this.#report(`The offsets of ${topic} went back, to ${firstOffset} and ${nextOffset}`);
      if (moment.erasedTo !== topic.now.erasedTo) this.#checkErasure(topic, moment);
      if (moment.leftTo > topic.now.leftTo) this.#checkLeaving(topic, moment);
      const isPromised =
        moment.unmarkedTo > topic.now.unmarkedTo && moment.unmarkedTo <= topic.promisedUnmarkedTo;
      if (moment.unmarkedTo !== topic.now.unmarkedTo && !topic.hasErasedAll && !isPromised)
        this.#report(`${topic} lets unmarked tombstones erase without the setting`);
      if (firstOffset > topic.now.firstOffset) this.onTrimmed(topic, moment);
      topic.moments.push(moment);
      for (const entry of records) this.onAppended(topic, entry);
    }
  }

  /** In a topic that is partitioned by key, a key has records in only one partition, and so has the state of its stream. */
  #checkKeys(topic: TopicHistory, records: readonly Entry[]): void {
    if (!topic.whole.isByKey) return;
    const keyOf = ({ key }: Entry) => key.replace(STREAM_STATE_PREFIX, "");
    for (const entry of records.filter(({ key }) => key !== "")) {
      const other = topic.siblings.find(
        (one) => one !== topic && one.entries.all.some((old) => keyOf(old) === keyOf(entry)),
      );
      if (other !== undefined)
        this.#report(`${topic} has ${describe(entry)}, and ${other} has that key`);
    }
  }

  /** The readers' checks rely on the product's offset of erasure, so it needs rules of its own. */
  #checkErasure(topic: TopicHistory, { erasedTo, firstOffset, nextOffset }: Moment): void {
    const what = `${topic} has erased keys up to offset ${erasedTo}`;
    // `EraseDeletedKeys` logs an erasure at the start of a trimmed topic, which covers no tombstone.
    if (!topic.hasErasedKeys && erasedTo > firstOffset) this.#report(`${what} without the setting`);
    else if (erasedTo < topic.now.erasedTo || erasedTo > nextOffset)
      this.#report(`${what}, expected ${topic.now.erasedTo} to ${nextOffset}`);
  }

  /** A tombstone stays for `tombstone-retention` after its erasure. */
  #checkLeaving(topic: TopicHistory, moment: Moment): void {
    const { markedTo } = topic.moments.findLast(
      ({ timeUs }) => timeUs <= moment.timeUs - topic.tombstoneRetentionMs * 1_000,
    ) ?? { markedTo: 0 };
    if (moment.leftTo > markedTo && !this.#cluster.hasHadWrongClock)
      this.#report(`${topic} has removed the tombstones below offset ${moment.leftTo} too early`);
  }

  /** Only a trim that an operator has requested, or the topic's retention, may move its start. */
  #checkRemoved(topic: TopicHistory, { firstOffset, timeUs }: Moment): void {
    const { now, trimmedTo, retentionMs } = topic;
    const isYoung = (entry: Entry) =>
      !this.#cluster.hasHadWrongClock && entry.timeUs > timeUs - retentionMs * 1_000;
    const early = topic
      .between(Math.max(now.firstOffset, trimmedTo), firstOffset)
      .find((entry) => retentionMs === 0 || isYoung(entry) || topic.waits(entry));
    if (early !== undefined) this.#report(`${topic} has removed ${describe(early)} too early`);
  }
}

type Concealment = "open native" | "open Kafka" | "aborted";
type Hidden = ReadonlyMap<number, Concealment>;

/** The offsets from `from` on whose records are not committed. */
function hiddenOf({ transactions }: PartitionState, from: number): Hidden {
  const hidden = new Map<number, Concealment>();
  const add = (ranges: typeof transactions.aborted, why: Concealment) => {
    for (const [first, end] of ranges.between(from))
      for (let offset = first; offset < end; offset += 1) hidden.set(offset, why);
  };
  for (const { producer, records } of transactions.open())
    add(records, producer === undefined ? "open native" : "open Kafka");
  add(transactions.aborted, "aborted");
  return hidden;
}

/** Adds new records to a history, and the outcomes of earlier ones. @returns those that are committed now */
function decide(
  topic: TopicHistory,
  written: readonly Entry[],
  hidden: Hidden,
  { firstOffset, timeUs }: Moment,
): Entry[] {
  const committed: Entry[] = [];
  for (const entry of written) topic.undecided.set(entry.offset, entry);
  for (const [offset, entry] of topic.undecided) {
    if (hidden.get(offset) === "open native") topic.nativeOffsets.add(offset);
    if (offset < firstOffset || hidden.get(offset)?.startsWith("open")) continue;
    topic.undecided.delete(offset);
    if (hidden.has(offset)) topic.aborted.set(offset, { ...entry, abortedUs: timeUs });
    else
      committed.push(offset < topic.now.logEndOffset ? { ...entry, committedUs: timeUs } : entry);
  }
  for (const entry of committed) topic.entries.set(entry);
  return committed;
}

function momentOf({ state, effectiveSettings }: LocalReplica["machine"], timeUs: number): Moment {
  const groups = new Map<string, number>();
  const holders = new Set<string>();
  for (const { name, state: group } of state.groups.all()) {
    if (group.settings.holdsRetention === 1) holders.add(name);
    groups.set(name, oldestOpenOf(group));
  }
  const { compaction, conflictWindowRecords } = effectiveSettings;
  // The model does not rely on the product's stable offset.
  const opened = Array.from(state.transactions.open(), ({ records }) => records.nextFrom(0));
  return {
    timeUs,
    firstOffset: state.startOffset,
    nextOffset: Math.max(state.startOffset, Math.min(state.nextOffset, ...opened)),
    logEndOffset: state.nextOffset,
    hasTransactions: state.transactions.lastUseUs > 0,
    groups,
    holders,
    compactedTo: state.compaction.endOffset,
    protectedCount: compaction === 0 ? Number.POSITIVE_INFINITY : conflictWindowRecords,
    keyTtlMs: effectiveSettings.keyTtlMs,
    leftTo: state.tombstoneRemoval.removed.before,
    ...erasureOf(state),
  };
}
