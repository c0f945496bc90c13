/* Finds out when keys expire, from their latest records. The listing of deadlines only says which keys are worth a look. */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { assert, elementAt, hasReason } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { NONE } from "../../storage/sorted-runs/selection.ts";
import { recordsOfKey, tombstonesOfKey } from "../keys/key-format.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../keys/key-query.ts";
import { deadlineUsOf, NEVER } from "../records/deadlines.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { valueOfRecord } from "../records/record.ts";
import { decodeTimedState, expiryUsOf, type TimedState } from "../records/stream-expiry.ts";
import { nameOfStateKey, stateOffsetOfTimerKey } from "../records/stream-keys.ts";
import { namesStates } from "../records/stream-records.ts";
import type { PartitionMachine } from "../replica/partition-machine.ts";
import { firstTimedOf, hasTtlAt } from "../state/deadlines.ts";

const READ_BYTES = 256 * KIB;
const COPIES_BYTES = 2 * KIB;

/** A look at several keys is given up when they exceed this size. The index does not say how long a key is. */
const KEY_BYTES_MAX = 512 * KIB;

/** A key that may be overdue. */
export interface Candidate {
  /** Its records. */
  readonly key: KeyRange;
  /** That of the record whose deadline is in question, if it is a particular one. */
  readonly offset?: number | undefined;
}

/** The latest record of a key sets a deadline. */
export interface Expiring {
  /** For an HTTP stream, it is the name. */
  readonly key: Uint8Array;
  /** That of the candidate's latest record. */
  readonly offset: number;
  /** The append time from which the lifetime counts. */
  readonly timeUs: number;
  readonly deadlineUs: number;
  readonly stream?: TimedStream;
}

export interface TimedStream {
  readonly stateOffset: number;
  /** The ID of the topic to which the state was written. */
  readonly topicId: unknown;
}

/** A record that may renew the key belongs to an open transaction, or is corrupt. */
export const UNDECIDED = "undecided";

/** It is undefined if the key has no deadline, or if a later record supersedes the one in question. */
export type Verdict = Expiring | typeof UNDECIDED | undefined;

/** What is kept of a record. */
interface Found extends Expiring {
  readonly state: TimedState | undefined;
}

type Reading = Found | typeof UNDECIDED | undefined;

/** One look at some keys, as of one offset. */
export class LatestDeadlines {
  /** The verdicts hold as long as their keys have no record from here on. */
  readonly since: number;
  /** The candidates that are timer records of streams. Their verdicts are those of the streams. */
  readonly timers = new Set<Candidate>();
  readonly #replica: PartitionMachine;
  #keyBytes = 0;
  #copies: Uint8Array = EMPTY_BYTES;
  #copiedBytes = 0;

  constructor(replica: PartitionMachine) {
    this.#replica = replica;
    this.since = replica.state.nextOffset;
    // From now on, the replica collects the keys that the condition of the tombstones needs.
    replica.conflicts.isKnown(this.since);
  }

  /**
   * @returns undefined if there are several keys, and they take too much memory
   * @throws DRAINING; the errors of a read, except those of corrupt records
   */
  async of(candidates: readonly Candidate[]): Promise<Verdict[] | undefined> {
    const from = candidates.reduce((low, { offset = 0 }) => Math.min(low, offset), this.since);
    const keys = candidates.map(({ key }) => key);
    // An aborted record may hide an earlier one in the listing.
    const mayHide = this.#replica.state.transactions.lastUseUs > 0;
    const lasts = await this.#lastOf(keys, mayHide ? 0 : from);
    const offsets = lasts.map((last, at) => {
      const { offset = last } = elementAt(candidates, at);
      return last > offset && this.#isCommitted(last) ? NONE : last;
    });
    const isTooLarge = () => candidates.length > 1 && this.#keyBytes > KEY_BYTES_MAX;
    const found = await this.#read(offsets, isTooLarge);
    if (isTooLarge()) return undefined;
    const isOfStream = found.map((one) => typeof one === "object" && one.state !== undefined);
    const streams = await this.#streamsOf(found.filter((_, at) => isOfStream[at]) as Found[]);
    return found.map((one, at) => {
      if (one === undefined || one === UNDECIDED) return one;
      if (!isOfStream[at]) return one.deadlineUs < NEVER ? one : undefined;
      if (stateOffsetOfTimerKey(one.key) !== undefined) this.timers.add(elementAt(candidates, at));
      return streams.shift();
    });
  }

  /** Whether each of these keys has a latest record that is no tombstone. */
  async exist(keys: readonly Uint8Array[]): Promise<boolean[]> {
    const lasts = await this.#lastOf(keys.map(recordsOfKey), 0);
    const tombstones = await this.#lastOf(
      keys.map((key) => tombstonesOfKey(key)),
      0,
    );
    return lasts.map((last, at) => last !== tombstones[at]);
  }

  /** A stream lives from its last record or state, unless a tombstone or another state follows. @param found states and timers */
  async #streamsOf(found: readonly Found[]): Promise<Verdict[]> {
    if (found.length === 0) return [];
    const timed = await this.#read(found.map(({ key }) => stateOffsetOfTimerKey(key) ?? NONE));
    const states = found.map((one, at) => (nameOfStateKey(one.key) ? one : timed[at]));
    const names = states.map((one) =>
      typeof one === "object" ? nameOfStateKey(one.key) : undefined,
    );
    const lastOf = (keyOf: (name: Uint8Array, state: Found) => KeyRange) =>
      this.#lastOf(
        names.map((name, at) => (name ? keyOf(name, states[at] as Found) : NO_KEY)),
        0,
      );
    const newest = await lastOf((_, state) => recordsOfKey(state.key));
    const tombstones = await lastOf((name) => tombstonesOfKey(name));
    const lasts = await lastOf(recordsOfKey);
    const uses = await this.#read(lasts);
    return states.map((record, at) => {
      const [key, use] = [names[at], uses[at]];
      if (record === UNDECIDED) return UNDECIDED;
      if (record?.state === undefined || key === undefined) return undefined;
      const ending = Math.max(elementAt(newest, at), elementAt(tombstones, at));
      if (ending > record.offset) return this.#isCommitted(ending) ? undefined : UNDECIDED;
      if (use === UNDECIDED) return UNDECIDED;
      const timeUs = Math.max(record.timeUs, use?.timeUs ?? 0);
      const stream = { stateOffset: record.offset, topicId: record.state.topic };
      const { offset } = elementAt(found, at);
      return { key, offset, timeUs, deadlineUs: expiryUsOf(record.state, timeUs), stream };
    });
  }

  /** Includes the records of open transactions. */
  async #lastOf(keys: readonly KeyRange[], from: number): Promise<number[]> {
    const { keys: index, state } = this.#replica;
    const range = { from: Math.max(from, firstTimedOf(state)), before: this.since };
    const found = await index.findLast(keys, { ...range, countsOpen: true }, ALWAYS_WAIT);
    assert(found !== UNKNOWN, "A search that waits for the index has given up");
    return found;
  }

  #isCommitted(offset: number): boolean {
    const { transactions } = this.#replica.state;
    return transactions.lastUseUs === 0 || transactions.countCommitted(offset, offset + 1) === 1;
  }

  /** The index may list records that are gone. @param offsets may include {@link NONE} */
  async #read(offsets: readonly number[], mustStop = () => false): Promise<Reading[]> {
    const { keys, state, uncommitted } = this.#replica;
    const found = new Map<number, Reading>();
    const wanted = new Set<number>();
    for (const offset of offsets) {
      if (offset === NONE) continue;
      if (this.#isCommitted(offset)) wanted.add(offset);
      else found.set(offset, UNDECIDED);
    }
    for (
      let rest = [...wanted].sort((one, other) => one - other);
      rest.length > 0 && !mustStop();
    ) {
      let doneCount = 1;
      try {
        const read = await uncommitted.readScattered(rest, { bytesMax: READ_BYTES });
        const { bytes, starts, ends, offsets: at, appendTimesUs, count } = read.run;
        for (let index = 0; index < count; index += 1) {
          const [start, end] = [elementAt(starts, index), elementAt(ends, index)];
          const offset = elementAt(at, index);
          found.set(
            offset,
            this.#parse(bytes, start, end, offset, elementAt(appendTimesUs, index)),
          );
        }
        ({ doneCount } = read);
      } catch (error) {
        const first = elementAt(rest, 0);
        if (hasReason(error, "STORE_CORRUPT")) found.set(first, UNDECIDED);
        else if (first >= state.startOffset) throw error;
      }
      rest = rest.slice(doneCount);
    }
    return offsets.map((offset) => {
      const one = found.get(offset);
      const isExpiring = typeof one === "object" && one.deadlineUs < NEVER;
      return isExpiring && keys.unindexed.hasAnyBetween(offset + 1, this.since) ? UNDECIDED : one;
    });
  }

  #parse(
    bytes: Uint8Array,
    start: number,
    end: number,
    offset: number,
    timeUs: number,
  ): Found | undefined {
    if (!findKey(bytes, start, end, place)) return undefined;
    const hasTtl = hasTtlAt(this.#replica.state.deadlines, offset);
    const deadlineUs = deadlineUsOf(bytes, start, end, place, timeUs, hasTtl);
    const key = this.#copyKey(bytes, place);
    const isState = deadlineUs < NEVER && namesStates(key);
    const state = isState ? decodeTimedState(valueOfRecord(bytes, start, end)) : undefined;
    return { key, offset, timeUs, deadlineUs, state };
  }

  /** The keys of a page must keep no records in memory. They share buffers, because one for each would cost more than its read. */
  #copyKey(bytes: Uint8Array, { start, end }: RecordKey): Uint8Array {
    const length = end - start;
    this.#keyBytes += length;
    if (this.#copiedBytes + length > this.#copies.length)
      [this.#copies, this.#copiedBytes] = [new Uint8Array(Math.max(length, COPIES_BYTES)), 0];
    copyBytes(bytes, start, end, this.#copies, this.#copiedBytes);
    this.#copiedBytes += length;
    return this.#copies.subarray(this.#copiedBytes - length, this.#copiedBytes);
  }
}

/** Shared by all calls, which are synchronous. */
const place: RecordKey = { start: 0, end: 0, isDeletion: false };

/** No record has an empty key. */
const NO_KEY = recordsOfKey(new Uint8Array());
