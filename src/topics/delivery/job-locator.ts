/* Finds the record by which consumer groups know a job. This is the only part of a job's state that needs the log. */

import { rethrowBug } from "../../base/bugs.ts";
import { elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { outOfRange } from "../definitions/errors.ts";
import { ORDER_TOTAL } from "../definitions/settings.ts";
import {
  type FoundCopy,
  type FoundKept,
  findCopy,
  findKept,
  notBeforeOf,
} from "../delays/copies.ts";
import type { JobAddress, JobCaller } from "../groups/jobs/job.ts";
import type { Lane } from "../groups/lane.ts";
import { copiesOf, recordsOfKey } from "../keys/key-format.ts";
import { ALWAYS_WAIT, type KeyQuery } from "../keys/key-query.ts";
import { findKey } from "../records/key-hash.ts";
import type { RecordRun, StoredRecord } from "../records/reads.ts";
import { select } from "../records/runs.ts";
import { isStreamRecord } from "../records/stream-records.ts";
import type { PartitionMachine } from "../replica/partition-machine.ts";
import { isDeletedOriginal } from "./deleted-originals.ts";
import { laneReader } from "./lane-reader.ts";
import type { LedGroups } from "./led-groups.ts";
import { readRecord } from "./received.ts";

/** The offsets that one search of the key index returns. */
const MATCHES_MAX = 1_000;

export interface JobPlace {
  /**
   * - delayed: it is an original that was waiting when it was found.
   * - canceled: it is an original with a cancellation, or a waiting one whose key was deleted.
   * - stored: consumer groups get the record at `offset`.
   * - superseded: as stored, but another replica may have compacted it, and led the group past it.
   * - missing: the record cannot be read.
   */
  readonly kind: "delayed" | "canceled" | "stored" | "superseded" | "missing";
  readonly offset: number;
  readonly originalOffset?: number | undefined;
  /** They are absent if the record was not read. */
  readonly lane?: Lane;
  readonly appendTimeUs?: number | undefined;
}

/** One stored record without its bytes, which a wait for the key index must not hold. */
interface Found {
  readonly offset: number;
  readonly appendTimeUs: number | undefined;
  readonly keyRange: KeyRange | undefined;
  /** Its lane in a consumer group with the order that was asked for. */
  readonly lane: Lane;
  /** It is set for copies, cancellations and new times. */
  readonly copy: (FoundCopy & { readonly isEmpty: boolean }) | undefined;
  readonly isOriginal: boolean;
  readonly isTombstone: boolean;
  /** It is set for a kept copy, which stands for the job at this offset. */
  readonly keptOffset?: number;
}

/** @throws OFFSET_OUT_OF_RANGE, TOPIC_REPLACED, STORE_CORRUPT, FIELD_INVALID, and the errors of `LedGroups.group` */
export async function locate(
  groups: LedGroups,
  { group, offset, appendTimeUs: latestUs }: JobAddress,
  caller: JobCaller,
): Promise<JobPlace> {
  const { replica, topic } = groups;
  const { state } = groups.group(group);
  const { startOffset: firstOffset, nextOffset, delays } = replica.state;
  if (offset >= nextOffset) throw outOfRange(topic, offset, { firstOffset, nextOffset });
  const foreign = state.handover?.findForeign(offset);
  if (isLater(foreign?.appendTimeUs, latestUs)) throw otherRecord(groups, offset);
  if (foreign !== undefined) return { kind: "missing", ...foreign };
  const { order } = state.settings;
  const found = await readOne(replica, offset, order).catch((error: unknown) => {
    // A corrupt job must not prevent its own cancellation.
    const isKnown = delays.waiting.has(offset) || state.recordAt(offset) !== undefined;
    if (!isKnown || !hasReason(error, "STORE_CORRUPT")) throw error;
    return undefined;
  });
  const appendTimeUs = found?.appendTimeUs;
  if (isLater(appendTimeUs, latestUs)) throw otherRecord(groups, offset);
  if (found?.copy?.isEmpty) throw notAJob(groups, offset, found.copy.originalOffset);
  if (found?.keptOffset !== undefined) throw notAJob(groups, offset, found.keptOffset);
  const isSkipped = found?.isTombstone && state.settings.skipsTombstones === 1;
  if (isSkipped && !delays.waiting.has(offset) && state.recordAt(offset) === undefined)
    throw skippedTombstone(groups, group, offset);
  if (found?.isOriginal === false) return await placeOf(replica, found, caller);
  const original = { offset, originalOffset: offset, appendTimeUs };
  const isDeleted = await isDeletedOriginal(replica, offset, (indexing) =>
    ALWAYS_WAIT(caller.unreserved(indexing)),
  );
  if (delays.waiting.has(offset)) return { kind: isDeleted ? "canceled" : "delayed", ...original };
  const last = state.recordAt(offset)
    ? undefined
    : await findCopyOf(replica, offset, caller, order);
  if (last === undefined) return { kind: "missing", offset };
  return last.copy?.isEmpty ? { kind: "canceled", ...original } : placeOf(replica, last, caller);
}

/** Some clients know times only in milliseconds. */
function isLater(appendTimeUs = 0, latestUs = 0): boolean {
  return latestUs > 0 && appendTimeUs >= latestUs + 1_000;
}

/** Returns the record as members get it, or an original. It is undefined if it is not committed or cannot be read. */
export async function readJobRecord(
  groups: LedGroups,
  offset: number,
): Promise<StoredRecord | undefined> {
  const { foreignJobReader, jobReader, state } = groups.replica;
  if (state.transactions.countCommitted(offset, offset + 1) === 0) return undefined;
  const record = await readRecord(
    groups.findForeign(offset) ? foreignJobReader : jobReader,
    offset,
  );
  if (record !== undefined && isStreamRecord(record.bytes, 0, record.bytes.length))
    return undefined;
  const copy: FoundCopy = { originalOffset: 0, start: 0 };
  if (record === undefined || !findCopy(record.bytes, 0, record.bytes.length, copy)) return record;
  return { ...record, bytes: record.bytes.subarray(copy.start) };
}

/** Returns the offset that the append of a job returned. It is unknown if the job is a copy that cannot be read. */
export async function appendedOffsetOf(
  replica: PartitionMachine,
  offset: number,
): Promise<number | undefined> {
  const { delays, kept, startOffset } = replica.state;
  const isKept = offset < startOffset;
  const mayBeCopy = isKept
    ? kept.runFrom(offset)?.hasDelayed
    : delays.copies.nextFrom(offset) === offset;
  if (!mayBeCopy) return offset;
  const record = await readRecord(replica.jobReader, offset);
  const copy: FoundCopy = { originalOffset: 0, start: 0 };
  if (record && findCopy(record.bytes, 0, record.bytes.length, copy)) return copy.originalOffset;
  return isKept ? offset : undefined;
}

/** Returns the identity of a job, if {@link appendedOffsetOf} knows it. */
export async function identityAt(groups: LedGroups, offset: number): Promise<string | undefined> {
  const appended =
    groups.findForeign(offset)?.originalOffset ?? (await appendedOffsetOf(groups.replica, offset));
  return appended === undefined ? undefined : groups.jobIdOf(appended);
}

/** Whether the record is a delayed one that was canceled before it was due. */
export async function hasCancellation(
  replica: PartitionMachine,
  offset: number,
  caller: JobCaller,
): Promise<boolean> {
  if (replica.state.delays.originals.nextFrom(offset) !== offset) return false;
  return (await findCopyOf(replica, offset, caller))?.copy?.isEmpty === true;
}

async function readOne(
  { jobReader }: PartitionMachine,
  offset: number,
  order: number,
): Promise<Found | undefined> {
  const limits = { recordsMax: 1, bytesMax: KIB, endOffset: offset + 1 };
  const run = await jobReader.readKept(offset, limits);
  if (run === undefined || run.count === 0 || run.offsets[0] !== offset) return undefined;
  const [start, end] = [elementAt(run.starts, 0), elementAt(run.ends, 0)];
  if (isStreamRecord(run.bytes, start, end)) return undefined;
  const kept: FoundKept = { jobOffset: 0, distance: 0, appendTimeUs: 0, start: 0 };
  if (findKept(run.bytes, start, end, kept))
    return {
      ...describe(run, order),
      copy: undefined,
      isOriginal: false,
      keptOffset: kept.jobOffset,
    };
  const copy: FoundCopy = { originalOffset: 0, start: 0 };
  if (!findCopy(run.bytes, start, end, copy)) {
    const isOriginal = notBeforeOf(run.bytes, start, end) !== undefined;
    return { ...describe(run, order), copy: undefined, isOriginal };
  }
  const isEmpty = copy.start === end;
  const copied = select(run, () => copy.start);
  return { ...describe(copied, order), copy: { ...copy, isEmpty }, isOriginal: false };
}

/** As {@link readOne}, but a kept copy is replaced by its job. */
async function readCopy(replica: PartitionMachine, offset: number, order: number) {
  const found = await readOne(replica, offset, order);
  return found?.keptOffset === undefined ? found : await readOne(replica, found.keptOffset, order);
}

function describe(run: RecordRun, order: number) {
  const key = { start: 0, end: 0, isDeletion: false };
  const hasKey = findKey(run.bytes, elementAt(run.starts, 0), elementAt(run.ends, 0), key);
  return {
    offset: elementAt(run.offsets, 0),
    appendTimeUs: run.appendTimesUs[0],
    keyRange: hasKey ? recordsOfKey(run.bytes.subarray(key.start, key.end)) : undefined,
    lane: laneReader(order, 1)(run, 0),
    isTombstone: hasKey && key.isDeletion,
  };
}

/** As `KeyIndex.find`. If that finds nothing before records that are being indexed, this waits for them. */
async function search(
  { keys }: PartitionMachine,
  range: KeyRange,
  query: KeyQuery,
  caller: JobCaller,
) {
  if (caller.reason !== undefined) throw caller.reason;
  keys.noteRead();
  const matches = await keys.find(range, query);
  if (matches.offsets.length === 0 && matches.indexing) await caller.unreserved(matches.indexing);
  return matches;
}

/** Finds the copy or the cancellation of an original, which retention may have removed since. */
async function findCopyOf(
  replica: PartitionMachine,
  original: number,
  caller: JobCaller,
  order = ORDER_TOTAL,
) {
  const { state } = replica;
  const { copies } = state.delays;
  const before = copies.end;
  const nextFrom = (offset: number) => copies.nextFrom(Math.max(offset, state.startOffset));
  for (let from = nextFrom(original + 1); from < before;) {
    const query = { from, before, newestFirst: false, max: MATCHES_MAX };
    const { offsets, resumeOffset } = await search(replica, copiesOf(original), query, caller);
    let failure: unknown;
    for (const offset of offsets.toReversed()) {
      // The index lists every corrupt record, which matters only if the copy is not found.
      const found = await readCopy(replica, offset, order).catch((error: unknown) => {
        rethrowBug(error);
        failure = error;
      });
      if (found?.copy?.originalOffset !== original) continue;
      if (found.copy.dueMs === undefined) return found;
      // Only other new times precede a new time.
      break;
    }
    if (failure !== undefined) throw failure;
    from = nextFrom(resumeOffset);
  }
  return undefined;
}

async function placeOf(replica: PartitionMachine, found: Found, caller: JobCaller) {
  const { appendTimeUs, copy, lane, offset } = found;
  return {
    offset,
    originalOffset: copy?.originalOffset,
    lane,
    appendTimeUs,
    kind: (await isSuperseded(replica, found, caller)) ? "superseded" : "stored",
  } satisfies JobPlace;
}

/** Whether a compaction that this replica has not finished is going to remove the record. */
async function isSuperseded(
  replica: PartitionMachine,
  { keyRange, offset }: Found,
  caller: JobCaller,
) {
  const { state, compactor } = replica;
  const { endOffset: before } = state.compaction;
  let from = Math.max(offset + 1, compactor.done.cleanOffset);
  if (keyRange === undefined) return false;
  while (from < before && from >= state.startOffset) {
    const found = await search(
      replica,
      keyRange,
      { from, before, newestFirst: false, max: 1 },
      caller,
    );
    if (found.offsets.length > 0) return true;
    from = found.resumeOffset;
  }
  return false;
}

function otherRecord(groups: LedGroups, offset: number): ProglogError {
  const { topic } = groups;
  return new ProglogError(
    "TOPIC_REPLACED",
    `Cannot find job ${groups.jobIdOf(offset)} of topic "${topic}": the record at its offset was appended later, so the topic was probably deleted and created again`,
    { metadata: { topic } },
  );
}

function skippedTombstone({ topic }: LedGroups, group: string, offset: number): ProglogError {
  return new ProglogError(
    "FIELD_INVALID",
    `Cannot use offset ${offset} of topic "${topic}": it is not a job, but a tombstone, which consumer group "${group}" skips`,
    { metadata: { field: "offset" } },
  );
}

function notAJob(groups: LedGroups, offset: number, originalOffset: number): ProglogError {
  return new ProglogError(
    "FIELD_INVALID",
    `Cannot use offset ${offset} of topic "${groups.topic}": it is not a job, but belongs to job ${groups.jobIdOf(originalOffset)}`,
    { metadata: { field: "offset" } },
  );
}
