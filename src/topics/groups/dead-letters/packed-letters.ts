import { type ByteReader, ByteWriter } from "../../../base/bytes.ts";
import { parseFailure, printFailure, REASON_BYTES_MAX, shortReason } from "../failures.ts";
import type { Lane } from "../lane.ts";
import {
  DEAD_LETTER,
  type LaneState,
  NO_DELIVERY,
  newRecord,
  type OpenRecord,
  WAITING,
} from "../open-record.ts";
import { type BlockedLane, BlockedLanes } from "./blocked-lanes.ts";
import { type LetterRow, NO_FAILURE } from "./chunk.ts";
import { LetterList } from "./letter-list.ts";

/** Amounts of memory. The reasons, members and times of failures are counted apart, because they can be dropped. */
export interface PackedBytes {
  readonly rowBytes: number;
  readonly failureBytes: number;
}

/**
 * The compact form of a consumer group's dead letters and of the lanes that they block (ADR 86). It is a part of
 * `GroupState`, and is deterministic like it. Since feature level 18.
 *
 *     DEAD_LETTER --- pack ---> dead --- retry ---> retried --- unpack ---> WAITING
 *                          |
 *                          +-- skip, trim --> finished. If its lane is behind: freed --- unpack ---> an ordinary lane
 *
 * Invariant: no offset here is that of an open record, and no lane here has another state in `Lanes`.
 */
export class PackedLetters {
  readonly letters = new LetterList();
  readonly lanes = new BlockedLanes();
  #discardedCount = 0;
  #discardedEnd = 0;

  /** The number of dead letters that were ever removed for lack of memory. */
  get discardedCount(): number {
    return this.#discardedCount;
  }

  /** All of them were below this offset. */
  get discardedEnd(): number {
    return this.#discardedEnd;
  }

  get deadCount(): number {
    return this.letters.totals.deadCount;
  }

  get retriedCount(): number {
    return this.letters.totals.retriedCount;
  }

  /** The number of lanes that wait for a letter, which may have been retried. */
  get blockingCount(): number {
    return this.lanes.totals.count - this.lanes.totals.freedCount;
  }

  /** The number of retried letters and freed lanes, which {@link take} returns. */
  get pendingCount(): number {
    return this.retriedCount + this.lanes.totals.freedCount;
  }

  get bytes(): PackedBytes {
    const { rowBytes, failureBytes } = this.letters.totals;
    return { rowBytes: rowBytes + this.lanes.memoryBytes, failureBytes };
  }

  get isUnused(): boolean {
    return this.bytes.rowBytes === 0 && this.#discardedCount === 0 && this.#discardedEnd === 0;
  }

  /** Returns the lane that the letter blocks, if there is one. */
  blockedBy({ lane, offset }: LetterRow): BlockedLane | undefined {
    const blocked = lane === 0 ? undefined : this.lanes.get(lane);
    return blocked?.offset === offset ? blocked : undefined;
  }

  /** Returns a temporary copy of a letter. Its delivery is not stored. */
  recordAt(offset: number): OpenRecord | undefined {
    const letter = this.letters.find(offset);
    if (letter === undefined) return undefined;
    const within = this.blockedBy(letter) && this.laneAt(letter.lane);
    const record = within?.open[0] ?? newRecord(offset, 0, undefined, NO_DELIVERY);
    record.status = letter.isRetried ? WAITING : DEAD_LETTER;
    record.attempts = letter.attempts;
    record.reason = printFailure(letter.failure);
    return record;
  }

  /** Returns a temporary copy of a lane, which is not free. Of its letter, only the offset is known. */
  laneAt(lane: Lane): LaneState | undefined {
    const blocked = this.lanes.get(lane);
    if (blocked === undefined) return undefined;
    const state: LaneState = { lane, open: [], busy: 1, next: blocked.next, readyIn: undefined };
    if (blocked.offset < 0) return state;
    const record = newRecord(blocked.offset, lane, state, NO_DELIVERY);
    record.status = DEAD_LETTER;
    state.open.push(record);
    return state;
  }

  /** Adds copies of dead letters. The caller adds the lanes that they block. */
  add(records: readonly Readonly<OpenRecord>[]): void {
    const byOffset = new Map(
      records.map(({ offset, attempts, reason, within }) => {
        const whole = parseFailure(reason);
        const failure = { ...whole, reason: shortReason(whole.reason, REASON_BYTES_MAX) };
        return [offset, { offset, attempts, lane: within?.lane ?? 0, isRetried: false, failure }];
      }),
    );
    this.letters.update([...byOffset.keys()], (_, offset) => byOffset.get(offset));
  }

  /** Drops the oldest failures and dead letters that exceed the limits. No letter is discarded while any blocks a lane. */
  limit({ rowBytes, failureBytes }: PackedBytes): void {
    const countBefore = this.deadCount;
    const end = this.blockingCount === 0 ? this.letters.limitRows(rowBytes) : 0;
    this.#discardedEnd = Math.max(this.#discardedEnd, end);
    this.#discardedCount += countBefore - this.deadCount;
    this.letters.limitFailures(failureBytes);
  }

  /** Lets all lanes continue without their letters. */
  freeLanes(): void {
    if (this.blockingCount > 0) this.lanes.updateAll((row) => ({ ...row, offset: -1 }));
  }

  /** Retries dead letters if `again` is true, and otherwise skips them. @returns how many of the offsets were such */
  release(
    offsets: readonly number[],
    again: boolean,
    onSkipped?: (offset: number) => void,
  ): number {
    const countBefore = this.deadCount;
    this.letters.update(offsets, (letter) => {
      if (letter === undefined || letter.isRetried) return letter;
      if (again) return { ...letter, attempts: 0, isRetried: true, failure: NO_FAILURE };
      const blocked = this.blockedBy(letter);
      if (blocked !== undefined) this.lanes.set({ ...blocked, offset: -1 });
      onSkipped?.(letter.offset);
      return undefined;
    });
    return countBefore - this.deadCount;
  }

  /** Removes these letters, whether or not they were retried, and frees their lanes. */
  drop(offsets: readonly number[]): void {
    if (this.deadCount + this.retriedCount === 0) return;
    this.letters.update(offsets, (letter) => {
      const blocked = letter && this.blockedBy(letter);
      if (blocked !== undefined) this.lanes.set({ ...blocked, offset: -1 });
      return undefined;
    });
  }

  resetDiscardedCount(): void {
    this.#discardedCount = 0;
  }

  /** Removes up to `count` freed lanes and retried letters. A letter that blocks no lane is returned with lane 0. */
  take(count: number): BlockedLane[] {
    const freed = this.lanes.freed(count);
    const retried = this.letters
      .list("retried", 0, count - freed.length)
      .map((letter) => this.blockedBy(letter) ?? { lane: 0, offset: letter.offset, next: -1 });
    this.letters.update(
      retried.map(({ offset }) => offset),
      () => undefined,
    );
    const all = [...freed, ...retried];
    for (const { lane } of all) if (lane > 0) this.lanes.delete(lane);
    return all;
  }

  /** Completes a seek, after which only the dead letters below `to` remain, and no lane is behind. */
  seek(to: number): void {
    if (this.retriedCount > 0 && this.blockingCount > 0) {
      for (const row of this.letters.rows()) {
        if (row.isRetried && row.offset < to && this.blockedBy(row)) this.lanes.delete(row.lane);
      }
    }
    this.letters.keep(0, to, true);
    this.lanes.updateAll((row) => {
      if (row.offset < to && row.next < 0) return row;
      return { lane: row.lane, offset: row.offset < to ? row.offset : -1, next: -1 };
    });
  }

  /** Notes that the records from `end` on are gone. */
  truncate(end: number): void {
    const kept = (offset: number) => (offset < end ? offset : -1);
    this.#discardedEnd = Math.min(this.#discardedEnd, end);
    this.letters.keep(0, end);
    this.lanes.updateAll(({ lane, offset, next }) => ({
      lane,
      offset: kept(offset),
      next: kept(next),
    }));
  }

  /**
   * Notes that the records below `before` are gone.
   * @returns the numbers of letters that were removed, and of lanes that may have lost passed records
   */
  trim(before: number, position: number): { letterCount: number; laneCount: number } {
    const countBefore = this.deadCount + this.retriedCount;
    let laneCount = 0;
    if (Math.min(this.letters.firstOffset, this.lanes.oldestNext) < before) {
      this.letters.keep(before, Number.POSITIVE_INFINITY);
      this.lanes.updateAll((row) => {
        const { lane, offset, next } = row;
        if (offset >= before) return row;
        if (next < 0 || next >= before) return { lane, offset: -1, next };
        laneCount += 1;
        return { lane, offset: -1, next: before < position ? before : -1 };
      });
    }
    return { letterCount: countBefore - this.deadCount - this.retriedCount, laneCount };
  }

  /** Bytes: `[discarded count][discarded end][see LetterList.encode][see BlockedLanes.encode]`. Most parts are not copies. */
  encode(): Uint8Array[] {
    const head = new ByteWriter().varint(this.#discardedCount).varint(this.#discardedEnd);
    return [head.bytes, ...this.letters.encode(), ...this.lanes.encode()];
  }

  /** Fills an unused store. @throws MalformedBytesError */
  read(reader: ByteReader): void {
    this.#discardedCount = reader.varint();
    this.#discardedEnd = reader.varint();
    this.letters.read(reader);
    this.lanes.read(reader);
  }
}
