import { firstNotBefore } from "../../base/search.ts";
/** The positions of the records of a log in an import, which leaves out removed and damaged ones. */
export class ImportPositions {
  /** The number of imported records. */
  count = 0;
  /** For each run of consecutive records, the offset of its first one in the log and its position. */
  readonly #offsets: number[] = [];
  readonly #positions: number[] = [];
  #nextOffset = -1;

  /** The record at `offset` is the next one that is imported. Offsets rise. */
  add(offset: number): void {
    if (offset !== this.#nextOffset) {
      this.#offsets.push(offset);
      this.#positions.push(this.count);
    }
    this.#nextOffset = offset + 1;
    this.count += 1;
  }

  /** The number of imported records before `offset`. */
  positionOf(offset: number): number {
    const run = lastUpTo(this.#offsets, offset);
    if (run < 0) return 0;
    const position = (this.#positions[run] ?? 0) + offset - (this.#offsets[run] ?? 0);
    return Math.min(position, this.#positions[run + 1] ?? this.count);
  }

  /** Whether the record at `offset` is imported. */
  has(offset: number): boolean {
    return this.positionOf(offset + 1) > this.positionOf(offset);
  }

  /** The offset in the log of the record at `position`. */
  offsetAt(position: number): number {
    const run = lastUpTo(this.#positions, position);
    return (this.#offsets[run] ?? 0) + position - (this.#positions[run] ?? 0);
  }
}

function lastUpTo(rising: readonly number[], value: number): number {
  return firstNotBefore(0, rising.length, (at) => (rising[at] ?? 0) <= value) - 1;
}
