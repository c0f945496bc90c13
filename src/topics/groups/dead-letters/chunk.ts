/*
 * The encoding of up to 256 dead letters, which is the same in memory and in a checkpoint. Numbers are varints.
 *
 *     rows      per dead letter  [offset - previous offset][4 * attempts + 2 if it has a lane + 1 if retried][lane u48]?
 *     failures  [count] per distinct text, sorted  [prefix length][suffix length][the rest: text]
 *               per dead letter  [index of its reason][index of its member][time - previous time, zigzag]
 *
 * A text shares its prefix and suffix with the previous one, so reasons that differ only in an ID take a few bytes each.
 * Their lengths are in UTF-16 code units. An unknown time is 0. `failures` is empty once they have been dropped.
 */
import { ByteReader, ByteWriter, MalformedBytesError } from "../../../base/bytes.ts";
import { type Failure, REASON_BYTES_MAX } from "../failures.ts";
import type { Lane } from "../lane.ts";

export const CHUNK_LETTERS_MAX = 256;

/** Larger values, which only a forged archive has, would not fit into a varint. */
const TIME_US_MAX = 2 ** 52 - 1;
const ATTEMPTS_MAX = 2 ** 32 - 1;

const IS_RETRIED = 1;
const HAS_LANE = 2;

export const NO_FAILURE: Failure = { reason: "", member: "", failTimeUs: undefined };
export const DROPPED_FAILURE: Failure = {
  ...NO_FAILURE,
  reason: "The server has dropped the reason to save memory",
};

export interface LetterRow {
  readonly offset: number;
  readonly attempts: number;
  /** The lane that it blocked when it was packed, or 0. `BlockedLanes` knows whether it still does. */
  readonly lane: Lane;
  /** It is no longer a dead letter, and waits for room among the open records. */
  readonly isRetried: boolean;
}

export interface Letter extends LetterRow {
  readonly failure: Failure;
}

/** It is immutable, and has at least one row. */
export interface Chunk {
  readonly rows: Uint8Array;
  readonly failures: Uint8Array;
  /** None of its failures is later, also if they have been dropped. */
  readonly lastTimeUs: number;
  readonly firstOffset: number;
  readonly lastOffset: number;
  readonly count: number;
  readonly retriedCount: number;
}

/** Shared by all calls, which are synchronous. */
const writer = new ByteWriter();

/**
 * @param letters by rising offset
 * @param lastTimeUs that of the chunks from which they come
 */
export function encodeChunk(letters: readonly Letter[], lastTimeUs: number): Chunk {
  writer.reset();
  let last = 0;
  for (const { offset, attempts, lane, isRetried } of letters) {
    const flags = (lane > 0 ? HAS_LANE : 0) + (isRetried ? IS_RETRIED : 0);
    writer.varint(offset - last).varint(4 * Math.min(attempts, ATTEMPTS_MAX) + flags);
    if (lane > 0) writer.u48(lane);
    last = offset;
  }
  const rows = writer.finish();
  writer.reset();
  const failures = letters.map(({ failure }) => failure);
  if (letters.some(({ failure, isRetried }) => !isRetried && failure !== DROPPED_FAILURE)) {
    writeFailures(failures);
  }
  return toChunk(
    rows,
    writer.finish(),
    Math.max(...failures.map((one) => (one.failTimeUs === undefined ? lastTimeUs : timeOf(one)))),
  );
}

/** @throws MalformedBytesError */
export function toChunk(rows: Uint8Array, failures: Uint8Array, lastTimeUs: number): Chunk {
  const all = readRows(rows);
  const [firstOffset, lastOffset] = [all[0]?.offset, all.at(-1)?.offset];
  if (firstOffset === undefined || lastOffset === undefined) throw malformed("is empty");
  const retriedCount = all.filter(({ isRetried }) => isRetried).length;
  return { rows, failures, lastTimeUs, firstOffset, lastOffset, count: all.length, retriedCount };
}

export function readRows(bytes: Uint8Array): LetterRow[] {
  const rows: LetterRow[] = [];
  let offset = 0;
  for (const reader = new ByteReader(bytes); reader.remaining > 0;) {
    const rise = reader.varint();
    if (rise === 0 && rows.length > 0) throw malformed("has an offset twice");
    if (rows.length === CHUNK_LETTERS_MAX) throw malformed("is too long");
    offset += rise;
    const flags = reader.varint();
    const lane = flags & HAS_LANE ? reader.u48() : 0;
    const attempts = Math.min(Math.floor(flags / 4), ATTEMPTS_MAX);
    rows.push({ offset, attempts, lane, isRetried: (flags & IS_RETRIED) !== 0 });
  }
  return rows;
}

/** @throws MalformedBytesError */
export function readLetters({ rows, failures, count }: Chunk): Letter[] {
  const known = failures.length === 0 ? [] : readFailures(new ByteReader(failures), count);
  return readRows(rows).map(({ offset, attempts, lane, isRetried }, at) => {
    const failure = isRetried ? NO_FAILURE : (known[at] ?? DROPPED_FAILURE);
    return { offset, attempts, lane, isRetried, failure };
  });
}

function timeOf({ failTimeUs = 0 }: Failure): number {
  return Math.min(failTimeUs, TIME_US_MAX);
}

function writeFailures(failures: readonly Failure[]): void {
  const texts = [...new Set(failures.flatMap(({ reason, member }) => [reason, member]))].sort();
  writer.varint(texts.length);
  for (const [at, text] of texts.entries()) writeText(text, texts[at - 1] ?? "");
  const indexes = new Map(texts.map((text, at) => [text, at]));
  let lastUs = 0;
  for (const failure of failures) {
    const riseUs = timeOf(failure) - lastUs;
    lastUs += riseUs;
    writer.varint(indexes.get(failure.reason) ?? 0).varint(indexes.get(failure.member) ?? 0);
    writer.varint(riseUs < 0 ? -2 * riseUs - 1 : 2 * riseUs);
  }
}

function writeText(text: string, previous: string): void {
  const sharedMax = Math.min(text.length, previous.length);
  const shift = previous.length - text.length;
  let start = 0;
  while (start < sharedMax && text.charCodeAt(start) === previous.charCodeAt(start)) start += 1;
  if (splitsCharacter(text, start)) start -= 1;
  const endMin = text.length - sharedMax + start;
  let end = text.length;
  while (end > endMin && text.charCodeAt(end - 1) === previous.charCodeAt(end - 1 + shift))
    end -= 1;
  if (splitsCharacter(text, end)) end += 1;
  writer.varint(start).varint(text.length - end);
  writer.text(text.slice(start, end));
}

function splitsCharacter(text: string, at: number): boolean {
  return (text.codePointAt(at - 1) ?? 0) > 0xffff;
}

function readFailures(reader: ByteReader, count: number): Failure[] {
  const textCount = reader.varint();
  if (textCount > 2 * count) throw malformed("has too many texts");
  let text = "";
  const texts = Array.from({ length: textCount }, () => {
    const [prefix, suffix] = [reader.varint(), reader.varint()];
    text = text.slice(0, prefix) + reader.text() + text.slice(text.length - suffix);
    if (text.length > REASON_BYTES_MAX) throw malformed("has a text that is too long");
    return text;
  });
  let timeUs = 0;
  return Array.from({ length: count }, () => {
    const [reason, member, zigzag] = [
      texts[reader.varint()],
      texts[reader.varint()],
      reader.varint(),
    ];
    timeUs += zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
    if (reason === undefined || member === undefined) throw malformed("lacks a text");
    if (timeUs < 0 || timeUs > TIME_US_MAX) throw malformed("has an invalid time");
    return { reason, member, failTimeUs: timeUs === 0 ? undefined : timeUs };
  });
}

function malformed(problem: string): MalformedBytesError {
  return new MalformedBytesError(`A chunk of dead letters ${problem}`);
}
