/* The version of a key is the offset of its last record (ADR 106). */
import type { Abortable } from "../base/abortable.ts";
import type { Clock } from "../base/environment.ts";
import { elementAt, ProglogError, withOutcome } from "../base/errors.ts";
import { KIB } from "../base/units.ts";
import { waitFor } from "../base/wait.ts";
import type { KeyVersion, KeyVersions } from "./records/appends.ts";
import type { ReadReserver } from "./records/read-waiter.ts";
import type { RecordRun } from "./records/reads.ts";
import { isTombstone } from "./records/record.ts";
import { findStreamRecords } from "./records/stream-records.ts";
import type { Partition } from "./topics.ts";

/** The size of the records that one reservation reads. */
const READ_BYTES = 64 * KIB;

/** The longest wait for the open transactions that have written the keys. */
const OPEN_WAIT_MS = 1_000;

/** The transaction of a record may end while an earlier one still holds up the stable offset, and nothing reports that. */
const OPEN_POLL_MS = 50;

export interface VersionReader {
  readonly caller: Abortable;
  readonly reserver: ReadReserver;
  readonly clock: Clock;
}

/**
 * Looks up the last record of each key, linearizably. It skips aborted records. Unlike a read, it finds the records above the
 * stable offset, also those of open transactions. This server must lead the partition.
 * @throws NOT_LEADER, NO_QUORUM, WRONG_PARTITION, STORE_CORRUPT, the caller's reason
 */
export async function findLastRecords(
  topic: Partition,
  keys: readonly Uint8Array[],
  { caller, reserver }: VersionReader,
): Promise<KeyVersions> {
  await topic.confirm({ caller });
  await topic.expiry.pass({ keys, isPrefix: false }, caller);
  const { logEndOffset: since, nextOffset } = topic.status();
  const versions: (KeyVersion | undefined)[] = [];
  // Records that are in the index and below the stable offset are read together.
  const readSome = async () => {
    const runs = await topic.readLast(keys.slice(versions.length), since, READ_BYTES);
    for (const run of runs) {
      if (run === undefined || findStreamRecords(run) !== undefined) break;
      versions.push(run.count === 0 ? undefined : versionOf(run));
    }
  };
  const findAlone = async (key: Uint8Array) => {
    const records = topic.uncommitted.ofKey(key);
    const limits = { recordsMax: 1, bytesMax: 1, waiter: reserver };
    for (let before = since; before > 0;) {
      throwIfAborted(caller);
      const run = await reserver.reserving(() => records.readBack(before, limits));
      const found = run.count === 0 ? undefined : versionOf(run);
      if (found !== undefined && !topic.outcomes.aborted.has(found.offset)) return found;
      before = topic.outcomes.aborted.skipBack(run.resumeOffset);
    }
    return undefined;
  };
  while (versions.length < keys.length) {
    throwIfAborted(caller);
    const doneCount = versions.length;
    if (nextOffset === since) await reserver.reserving(readSome);
    if (versions.length === doneCount) versions.push(await findAlone(elementAt(keys, doneCount)));
  }
  return { since, versions };
}

/**
 * As {@link findLastRecords}, but it waits until none of the records belongs to an open transaction.
 * @throws also TRANSACTION_PENDING
 */
export async function findVersions(
  topic: Partition,
  keys: readonly Uint8Array[],
  reader: VersionReader,
): Promise<KeyVersions> {
  const { caller, clock } = reader;
  // An open record may be aborted after it was found, so only those that are committed by the end count.
  const isUndecided = (one: KeyVersion | undefined) =>
    one !== undefined && topic.outcomes.countCommitted(one.offset, one.offset + 1) === 0;
  for (let endMs: number | undefined; ;) {
    const found = await findLastRecords(topic, keys, reader);
    const offset = found.versions.find(isUndecided)?.offset;
    if (offset === undefined) return found;
    endMs ??= clock.monotonicMs() + OPEN_WAIT_MS;
    if (clock.monotonicMs() >= endMs) throw writtenByTransaction(topic.info.name);
    await waitFor(clock, OPEN_POLL_MS, caller, (wake) =>
      topic.whenAppended(offset, { wake, fail: wake }),
    );
  }
}

function versionOf({ appendTimesUs, bytes, ends, offsets, starts }: RecordRun): KeyVersion {
  return {
    offset: elementAt(offsets, 0),
    timeUs: elementAt(appendTimesUs, 0),
    isTombstone: isTombstone(bytes.subarray(starts[0], ends[0])),
  };
}

function throwIfAborted({ reason }: Abortable): void {
  if (reason !== undefined) throw withOutcome(reason, "none");
}

function writtenByTransaction(topic: string): ProglogError {
  return new ProglogError(
    "TRANSACTION_PENDING",
    `Cannot check the expected keys of topic "${topic}" yet: an open transaction has written one of them; try again`,
    { metadata: { topic, outcome: "none" } },
  );
}
