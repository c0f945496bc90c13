// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/*
 * The listing of deadlines in a key file (ADR 108):
 *
 *     [10][second of the deadline, since 1970: u40, big-endian][key]
 *
 * Within a second, the entries are in the order of their keys, so their look-ups share the leaves that they read.
 */

import { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { RunWriter } from "../../storage/sorted-runs/run-writer.ts";
import type { SortedBuffer } from "../../storage/sorted-runs/sorted-buffer.ts";
import type { WalkedDeadlines } from "../state/deadlines.ts";

export const RECORDS = 1;
const DEADLINES = 10;

/** The listing byte and the second. */
export const HEAD_BYTES = 6;

export const SECOND_US = 1_000_000;
const SECONDS_MAX = 2 ** 40 - 1;

/** Finding the superseded records of a file takes a bit for each offset. Larger files keep those that their parts had. */
const TRACKED_OFFSETS_MAX = 2 ** 23;

export const ALL_DEADLINES = new KeyRange(Uint8Array.of(DEADLINES), true);

/** Shared by all calls, which are synchronous. */
const listed = new Uint8Array(512);

/** The start of the second that has this time. */
export function secondOf(timeUs: number): number {
  return Math.floor(timeUs / SECOND_US) * SECOND_US;
}

function writeHead(target: Uint8Array, timeUs: number): void {
  const second = Math.min(SECONDS_MAX, Math.floor(timeUs / SECOND_US));
  target[0] = DEADLINES;
  target[1] = second / 2 ** 32;
  target[2] = second >>> 24;
  target[3] = second >>> 16;
  target[4] = second >>> 8;
  target[5] = second;
}

function readSecondUs(bytes: Uint8Array, start: number): number {
  let second = 0;
  for (let at = start + 1; at < start + HEAD_BYTES; at += 1) second = 256 * second + bytes[at]!;
  return second * SECOND_US;
}

/** The entries of a buffer whose deadlines are in one second, by key and then by offset. */
export interface SecondOfEntries {
  readonly listedUs: number;
  readonly entries: readonly number[];
}

/** Hot. Lists the deadlines of some entries of {@link RECORDS}, after the other listings. @param keeps which offsets are written */
export function writeDeadlines(
  writer: RunWriter,
  keys: SortedBuffer,
  { listedUs, entries }: SecondOfEntries,
  keeps: (offset: number) => boolean,
): void {
  writeHead(listed, listedUs);
  const lastOfHead = listed[HEAD_BYTES - 1]!;
  for (const entry of entries) {
    const offset = keys.valueAt(entry);
    if (!keeps(offset)) continue;
    // The head replaces the listing byte of the key.
    const end = keys.copyKey(entry, listed, HEAD_BYTES - 1);
    listed[HEAD_BYTES - 1] = lastOfHead;
    writer.setKey(listed, 0, end);
    writer.add(offset);
  }
}

/** The entries of the second that has this time. Without `isPrefix`, it is the place just before them. */
export function deadlinesAt(timeUs: number, isPrefix: boolean): KeyRange {
  const bytes = new Uint8Array(HEAD_BYTES);
  writeHead(bytes, timeUs);
  return new KeyRange(bytes, isPrefix);
}

export function secondOfListed({ bytes, start }: KeyRange): number {
  return readSecondUs(bytes, start);
}

interface WrittenRange {
  readonly first: number;
  readonly end: number;
  /** Every record below it that is written is committed. */
  readonly decidedEnd: number;
}

/** Omits the deadlines that the leader has passed, and those of records that a later one in the same file supersedes. */
export class DeadlinePruner extends RunWriter {
  readonly #range: WrittenRange;
  readonly #walked: WalkedDeadlines;
  /** A bit for each offset. The records precede the deadlines in a file. */
  readonly #superseded: Uint8Array;
  #listing = -1;
  #isPassed = false;
  /** The previous offset of the present key, less the first one, or -1. */
  #previous = -1;

  constructor(range: WrittenRange, label: Uint8Array, walked: WalkedDeadlines) {
    super(range.first, label);
    const count = range.end - range.first;
    this.#range = range;
    this.#walked = walked;
    this.#superseded = new Uint8Array(count > TRACKED_OFFSETS_MAX ? 0 : Math.ceil(count / 8));
  }

  override setKey(bytes: Uint8Array, start: number, end: number): boolean {
    if (!super.setKey(bytes, start, end)) return false;
    this.#listing = bytes[start]!;
    this.#previous = -1;
    if (this.#listing === DEADLINES)
      this.#isPassed = readSecondUs(bytes, start) + SECOND_US <= this.#walked.beforeUs;
    return true;
  }

  override add(value: number, isMarked = false): void {
    const bits = this.#superseded;
    const at = value - this.#range.first;
    if (this.#listing === RECORDS) {
      const previous = this.#previous;
      if (previous >= 0 && bits.length > 0 && value < this.#range.decidedEnd)
        bits[previous >>> 3]! |= 1 << (previous & 7);
      this.#previous = at;
    } else if (this.#listing === DEADLINES) {
      if (this.#isPassed && value < this.#walked.endOffset) return;
      if (bits.length > 0 && (bits[at >>> 3]! & (1 << (at & 7))) !== 0) return;
    }
    super.add(value, isMarked);
  }
}
