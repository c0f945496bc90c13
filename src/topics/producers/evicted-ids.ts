import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { codecOf, INTEGER, listOf, struct } from "../../base/codec.ts";
import { elementAt } from "../../base/errors.ts";
import { ExactRanges } from "../transactions/ranges.ts";

/** Outcomes depend on these numbers, so they never change. */
export const FREED_RANGES_MAX = 250_000;
const FREED_RANGES_KEPT = 225_000;
const STEPS_MAX = 64;

const FORMAT = struct({
  firstOffset: INTEGER,
  steps: listOf(struct({ endOffset: INTEGER, timeUs: INTEGER })),
  freed: codecOf(ExactRanges),
});

/** No ID below `endOffset` is newer than `timeUs`. */
interface Step {
  readonly endOffset: number;
  readonly timeUs: number;
}

/**
 * What a topic's state knows about the record IDs that its table has evicted within the window: where their records are, and
 * which of them a cancellation has freed. The IDs themselves are in those records, and `IdIndex` finds them.
 */
export class EvictedIds {
  /** The ID of an earlier record counts only while it is in the table. It never falls. */
  firstOffset: number;
  /** Invariant: the offsets rise from above {@link firstOffset}, and the times never fall. */
  #steps: Step[] = [];
  /** It may also have offsets below {@link firstOffset}. */
  #freed = new ExactRanges();

  constructor(firstOffset: number) {
    this.firstOffset = firstOffset;
  }

  /** No ID from this offset on has been evicted. It is 0 if all evicted IDs have expired. */
  get endOffset(): number {
    return this.#steps.at(-1)?.endOffset ?? 0;
  }

  covers(offset: number): boolean {
    return offset >= this.firstOffset && offset < this.endOffset;
  }

  isFreed(offset: number): boolean {
    return this.#freed.has(offset);
  }

  /** Notes an eviction of IDs below `endOffset`, of which the newest has that time. */
  add(endOffset: number, timeUs: number): void {
    const steps = this.#steps;
    const last = steps.at(-1) ?? { endOffset: this.firstOffset, timeUs: 0 };
    if (endOffset <= last.endOffset) return;
    steps.push({ endOffset, timeUs: Math.max(timeUs, last.timeUs) });
    if (steps.length <= STEPS_MAX) return;
    // The two neighbors with the fewest records become one step.
    const startOf = (at: number) => steps[at - 1]?.endOffset ?? this.firstOffset;
    const sizes = steps.slice(1).map((next, at) => next.endOffset - startOf(at));
    steps.splice(sizes.indexOf(Math.min(...sizes)), 1);
  }

  /**
   * Frees the IDs of these records. If there are too many, the oldest IDs are given up with them: a freed ID that counted again
   * would drop a record.
   */
  free(offsets: readonly number[]): void {
    const added = new ExactRanges();
    for (const offset of offsets)
      if (offset >= added.end && this.covers(offset) && !this.isFreed(offset))
        added.push(offset, offset + 1);
    const freed = this.#freed;
    freed.addAll(added);
    if (freed.rangeCount <= FREED_RANGES_MAX) return;
    this.expireBefore(freed.endOf(freed.rangeCount - FREED_RANGES_KEPT - 1));
    freed.dropBefore(this.firstOffset);
  }

  /** Forgets the steps whose IDs are all older than `sinceUs`. */
  expire(sinceUs: number): void {
    const [oldest] = this.#steps;
    if (oldest === undefined || oldest.timeUs >= sinceUs) return;
    const expired = this.#steps.filter(({ timeUs }) => timeUs < sinceUs);
    this.expireBefore(elementAt(expired, expired.length - 1).endOffset);
  }

  expireBefore(offset: number): void {
    this.firstOffset = Math.max(this.firstOffset, offset);
    if (offset < (this.#steps[0]?.endOffset ?? Number.POSITIVE_INFINITY)) return;
    this.#steps = this.#steps.filter(({ endOffset }) => endOffset > offset);
    this.#freed.dropBefore(offset);
  }

  /** See `RecordIdTable.resetTime`. */
  resetTime(nowUs: number): void {
    this.#steps = this.#steps.map((step) => ({ ...step, timeUs: Math.min(step.timeUs, nowUs) }));
  }

  /** Forgets the records from `endOffset` on, which a restore has left out. */
  restored(endOffset: number): void {
    const [steps, freed] = [this.#steps, this.#freed];
    this.firstOffset = Math.min(this.firstOffset, endOffset);
    [this.#steps, this.#freed] = [[], new ExactRanges()];
    for (const step of steps) this.add(Math.min(step.endOffset, endOffset), step.timeUs);
    for (const range of freed.between(0, endOffset)) this.#freed.push(...range);
  }

  /** Bytes: see {@link FORMAT}. */
  encode(writer: ByteWriter): void {
    FORMAT.write(writer, { firstOffset: this.firstOffset, steps: this.#steps, freed: this.#freed });
  }

  /** @throws MalformedBytesError */
  static decode(reader: ByteReader): EvictedIds {
    const { firstOffset, steps, freed } = FORMAT.read(reader);
    if (steps.length > STEPS_MAX || freed.rangeCount > FREED_RANGES_MAX)
      throw new MalformedBytesError("A topic has too many ranges of evicted record IDs");
    const evicted = new EvictedIds(firstOffset);
    for (const { endOffset, timeUs } of steps) evicted.add(endOffset, timeUs);
    evicted.#freed = freed;
    return evicted;
  }
}
