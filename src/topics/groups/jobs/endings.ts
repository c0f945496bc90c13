import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../../base/bytes.ts";
import { type Decoded, wordOf } from "../../../base/codec.ts";
import { elementAt } from "../../../base/errors.ts";
import { firstNotBefore } from "../../../base/search.ts";

const ENDING = wordOf("ending of a job", {
  canceled: 0,
  "before-start": 1,
  "moved-past": 2,
  "not-recorded": 3,
});

/** Why a job that its consumer group has finished does not count as done. */
export type Ending = Decoded<typeof ENDING>;

interface Range {
  readonly start: number;
  readonly end: number;
  readonly ending: Ending;
}

/** Maps offsets to endings. Invariant: the ranges rise and are not empty, and adjacent ones have different endings. */
export class Endings {
  readonly #ranges: Range[] = [];

  /** No offset from this one on has an ending. */
  get end(): number {
    return this.#ranges.at(-1)?.end ?? 0;
  }

  at(offset: number): Ending | undefined {
    const range = this.#ranges[this.#indexOf(offset)];
    return range !== undefined && range.start <= offset ? range.ending : undefined;
  }

  /** The index of the first range that ends after `offset`. */
  #indexOf(offset: number): number {
    const ranges = this.#ranges;
    return firstNotBefore(0, ranges.length, (at) => elementAt(ranges, at).end <= offset);
  }

  /** Replaces the endings in [start, end), or removes them. */
  set(start: number, end: number, ending: Ending | undefined): void {
    if (start >= end) return;
    const first = this.#indexOf(start - 1);
    const last = this.#indexOf(end);
    const [before, after] = [this.#ranges[first], this.#ranges[last]];
    const parts: Range[] = [];
    if (before !== undefined) extend(parts, { ...before, end: start });
    if (ending !== undefined) extend(parts, { start, end, ending });
    if (after !== undefined) extend(parts, { ...after, start: Math.max(after.start, end) });
    this.#ranges.splice(first, last - first + 1, ...parts);
  }

  /** Sets the offsets in [start, end) that have no ending, and removes all endings from `end` on. */
  fillTo(start: number, end: number, ending: Ending): void {
    this.set(end, this.end, undefined);
    let from = start;
    for (const range of this.#ranges.splice(this.#indexOf(start))) {
      extend(this.#ranges, { start: from, end: range.start, ending });
      extend(this.#ranges, range);
      from = range.end;
    }
    extend(this.#ranges, { start: from, end, ending });
  }

  /** With more than `rangesMax` ranges, the oldest become one that is not recorded, and half of that number remain. */
  limit(rangesMax: number): void {
    const ranges = this.#ranges;
    if (ranges.length <= rangesMax) return;
    const { end } = elementAt(ranges, ranges.length - Math.ceil(rangesMax / 2) - 1);
    this.set(elementAt(ranges, 0).start, end, "not-recorded");
  }

  /** Bytes: `[count]`, then per range `[offsets since the previous one][length][ending u8]`. */
  encode(writer: ByteWriter): void {
    writer.varint(this.#ranges.length);
    let last = 0;
    for (const { start, end, ending } of this.#ranges) {
      ENDING.write(writer.varint(start - last).varint(end - start), ending);
      last = end;
    }
  }

  static decode(reader: ByteReader, rangesMax: number): Endings {
    const endings = new Endings();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const start = endings.end + reader.varint();
      const end = start + reader.varint();
      if (left > rangesMax || !Number.isSafeInteger(end)) {
        throw new MalformedBytesError("A consumer group has invalid ranges of finished jobs");
      }
      extend(endings.#ranges, { start, end, ending: ENDING.read(reader) });
    }
    return endings;
  }
}

function extend(ranges: Range[], range: Range): void {
  if (range.start >= range.end) return;
  const last = ranges.at(-1);
  if (last?.end !== range.start || last.ending !== range.ending) ranges.push(range);
  else ranges[ranges.length - 1] = { ...last, end: range.end };
}
