// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { assert, elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";

const CHUNK_RECORDS = 1_024;

const NEVER = Number.POSITIVE_INFINITY;

/** A delayed record that has not been released yet. */
export interface Waiting {
  readonly offset: number;
  /** Milliseconds since 1970. */
  readonly dueMs: number;
}

/** Up to {@link CHUNK_RECORDS} waiting records, by rising offset. Invariant: it is not empty. */
class Chunk {
  readonly offsets = new Float64Array(CHUNK_RECORDS);
  readonly duesMs = new Float64Array(CHUNK_RECORDS);
  count = 0;
  soonestMs = NEVER;

  add(offset: number, dueMs: number): void {
    // A typed array ignores a write beyond its end.
    assert(this.count < CHUNK_RECORDS, "A full chunk of waiting records got another one");
    this.offsets[this.count] = offset;
    this.duesMs[this.count] = dueMs;
    this.count += 1;
    if (dueMs < this.soonestMs) this.soonestMs = dueMs;
  }

  insert(offset: number, dueMs: number): void {
    const at = this.indexOf(offset);
    this.add(offset, dueMs);
    this.offsets.copyWithin(at + 1, at, this.count - 1)[at] = offset;
    this.duesMs.copyWithin(at + 1, at, this.count - 1)[at] = dueMs;
  }

  /** Moves the later half of the records into a new chunk. */
  split(): Chunk {
    const [later, half] = [new Chunk(), this.count >> 1];
    later.absorb(this);
    later.remove(0, half);
    this.remove(half, this.count);
    return later;
  }

  /** The index of the first record at or after `offset`. */
  indexOf(offset: number): number {
    return firstNotBefore(0, this.count, (at) => this.offsets[at]! < offset);
  }

  /** Removes the records with the indexes from `first` to below `end`. */
  remove(first: number, end: number): void {
    const { duesMs } = this;
    this.offsets.copyWithin(first, end, this.count);
    duesMs.copyWithin(first, end, this.count);
    this.count -= end - first;
    const beforeMs = this.soonestMs;
    let soonestMs = NEVER;
    for (let at = 0; at < this.count && soonestMs > beforeMs; at += 1) {
      soonestMs = Math.min(soonestMs, duesMs[at] ?? NEVER);
    }
    this.soonestMs = soonestMs;
  }

  absorb(next: Chunk): void {
    for (let at = 0; at < next.count; at += 1) this.add(next.offsets[at]!, next.duesMs[at]!);
  }
}

/**
 * The waiting records of a topic, by offset, in chunks of typed arrays. Each chunk knows its earliest due time, so the
 * next records are found without a second index. Neighbours that fit into one chunk are merged, which keeps a record
 * between 16 and 32 bytes.
 */
export class Schedule {
  readonly #chunks: Chunk[] = [];
  #count = 0;
  /** A cache for {@link soonestMs}. */
  #soonestMs: number | undefined = NEVER;

  get count(): number {
    return this.#count;
  }

  /** It is infinite if no record waits, as is {@link soonestMs}. */
  get oldestOffset(): number {
    return this.#chunks[0]?.offsets[0] ?? NEVER;
  }

  get soonestMs(): number {
    this.#soonestMs ??= this.#chunks.reduce((min, one) => Math.min(min, one.soonestMs), NEVER);
    return this.#soonestMs;
  }

  /** @param offset is above all others */
  add(offset: number, dueMs: number): void {
    let last = this.#chunks.at(-1);
    if (last === undefined || last.count === CHUNK_RECORDS) {
      last = new Chunk();
      this.#chunks.push(last);
    }
    last.add(offset, dueMs);
    this.#count += 1;
    if (this.#soonestMs !== undefined && dueMs < this.#soonestMs) this.#soonestMs = dueMs;
  }

  /** As {@link add}, for any offset that does not wait yet. */
  insert(offset: number, dueMs: number): void {
    const chunks = this.#chunks;
    const indexOfChunk = () => Math.max(0, this.#chunkOf(offset));
    const index = indexOfChunk();
    const chunk = chunks[index];
    if (chunk === undefined) chunks.push(new Chunk());
    else if (chunk.count === CHUNK_RECORDS) chunks.splice(index + 1, 0, chunk.split());
    elementAt(chunks, indexOfChunk()).insert(offset, dueMs);
    this.#count += 1;
    if (this.#soonestMs !== undefined) this.#soonestMs = Math.min(this.#soonestMs, dueMs);
  }

  /** Yields the records by rising offset. */
  *[Symbol.iterator](): Generator<Waiting, undefined, void> {
    for (const { offsets, duesMs, count } of this.#chunks) {
      for (let at = 0; at < count; at += 1) yield { offset: offsets[at]!, dueMs: duesMs[at]! };
    }
  }

  /** Returns up to `limit` records from `offset` on. */
  from(offset: number, limit: number): Waiting[] {
    const found: Waiting[] = [];
    for (const chunk of this.#chunks.slice(Math.max(0, this.#chunkOf(offset)))) {
      for (let at = chunk.indexOf(offset); at < chunk.count; at += 1) {
        if (found.length === limit) return found;
        found.push({ offset: chunk.offsets[at]!, dueMs: chunk.duesMs[at]! });
      }
    }
    return found;
  }

  /** The index of the last chunk that begins at or before `offset`, or -1. */
  #chunkOf(offset: number): number {
    const chunks = this.#chunks;
    return (
      firstNotBefore(
        0,
        chunks.length,
        (at) => elementAt(elementAt(chunks, at).offsets, 0) <= offset,
      ) - 1
    );
  }

  has(offset: number): boolean {
    return this.dueMsOf(offset) !== undefined;
  }

  /** @returns undefined if the record does not wait */
  dueMsOf(offset: number): number | undefined {
    const chunk = this.#chunks[this.#chunkOf(offset)];
    if (chunk === undefined) return undefined;
    const at = chunk.indexOf(offset);
    return at < chunk.count && chunk.offsets[at] === offset ? chunk.duesMs[at] : undefined;
  }

  /** Does nothing if the record does not wait. */
  reschedule(offset: number, dueMs: number): void {
    if (!this.has(offset)) return;
    const chunk = elementAt(this.#chunks, this.#chunkOf(offset));
    chunk.duesMs[chunk.indexOf(offset)] = dueMs;
    chunk.soonestMs = Math.min(...chunk.duesMs.subarray(0, chunk.count));
    this.#soonestMs = undefined;
  }

  /** @returns false if the record does not wait */
  remove(offset: number): boolean {
    if (!this.has(offset)) return false;
    const index = this.#chunkOf(offset);
    const at = elementAt(this.#chunks, index).indexOf(offset);
    this.#removeFrom(index, at, at + 1);
    return true;
  }

  /** Removes the records below `offset`. @returns their number */
  removeBefore(offset: number): number {
    const before = this.#count;
    while (this.oldestOffset < offset)
      this.#removeFrom(0, 0, elementAt(this.#chunks, 0).indexOf(offset));
    return before - this.#count;
  }

  #removeFrom(index: number, first: number, end: number): void {
    const chunk = elementAt(this.#chunks, index);
    assert(
      first < end && end <= chunk.count,
      "A chunk has no waiting records from %s to %s",
      first,
      end,
    );
    chunk.remove(first, end);
    this.#count -= end - first;
    this.#soonestMs = undefined;
    if (chunk.count === 0) this.#chunks.splice(index, 1);
    else this.#mergeIfSmall(index);
    this.#mergeIfSmall(index - 1);
  }

  #mergeIfSmall(index: number): void {
    const [chunk, next] = [this.#chunks[index], this.#chunks[index + 1]];
    if (chunk === undefined || next === undefined) return;
    if (chunk.count + next.count > CHUNK_RECORDS) return;
    chunk.absorb(next);
    this.#chunks.splice(index + 1, 1);
  }

  /** Returns the first `max` records that are due at `nowMs` and not in `skipped`, by due time and then by offset. */
  due(nowMs: number, max: number, skipped: ReadonlySet<number>): Waiting[] {
    const chunks = this.#chunks.filter(({ soonestMs }) => soonestMs <= nowMs);
    chunks.sort((left, right) => left.soonestMs - right.soonestMs);
    let found: Waiting[] = [];
    // A record must come before this one to be among the first `max`.
    let bound: Waiting = { dueMs: nowMs, offset: NEVER };
    for (const { offsets, duesMs, count, soonestMs } of chunks) {
      if (byDueTime({ dueMs: soonestMs, offset: offsets[0]! }, bound) > 0) break;
      for (let at = 0; at < count; at += 1) {
        const dueMs = duesMs[at] ?? NEVER;
        if (dueMs > bound.dueMs) continue;
        const offset = offsets[at]!;
        if (!skipped.has(offset)) found.push({ offset, dueMs });
      }
      if (found.length < 2 * max) continue;
      found = found.sort(byDueTime).slice(0, max);
      bound = found.at(-1) ?? bound;
    }
    return found.sort(byDueTime).slice(0, max);
  }

  /**
   * Bytes: `[count]`, then per record `[offset - previous offset][due time - previous due time, in zigzag]`, all
   * varints. They do not depend on the boundaries of the chunks.
   */
  encode(writer: ByteWriter): void {
    writer.varint(this.#count);
    let [lastOffset, lastMs] = [0, 0];
    for (const { offsets, duesMs, count } of this.#chunks) {
      for (let at = 0; at < count; at += 1) {
        const offset = offsets[at]!;
        const stepMs = duesMs[at]! - lastMs;
        writer.varint(offset - lastOffset).varint(stepMs < 0 ? -2 * stepMs - 1 : 2 * stepMs);
        lastOffset = offset;
        lastMs += stepMs;
      }
    }
  }

  static decode(reader: ByteReader): Schedule {
    const schedule = new Schedule();
    let [offset, dueMs] = [0, 0];
    for (let left = reader.varint(); left > 0; left -= 1) {
      offset += reader.varint();
      const step = reader.varint();
      dueMs += step % 2 === 0 ? step / 2 : -(step + 1) / 2;
      schedule.add(offset, dueMs);
    }
    return schedule;
  }
}

function byDueTime(left: Waiting, right: Waiting): number {
  return left.dueMs - right.dueMs || left.offset - right.offset;
}
