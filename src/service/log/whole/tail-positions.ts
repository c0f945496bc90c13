import { formatPosition, joinCursor, markedBeforeSplit } from "../../../base/cursor.ts";

/** The positions whose text is made together. */
const CHUNK_POSITIONS = 32;

/** Where a tail is in each partition. Every message has a cursor, so it formats only the positions that have changed. */
export class TailPositions {
  /** The sum of the offsets. */
  offsetSum = 0;
  /** The sum of the feeds' high watermarks. They add their changes. */
  endSum = 0;
  readonly #topicId: number;
  readonly #offsets: Float64Array;
  readonly #cleanOffsets: Float64Array;
  readonly #texts: string[];
  readonly #chunks: string[];
  readonly #moved = new Set<number>();
  /** The split offsets that have not been reached, by partition. */
  readonly #splitOffsets = new Map<number, number>();
  #cursor: string | undefined;

  constructor(topicId: number, partitionCount: number) {
    this.#topicId = topicId;
    this.#offsets = new Float64Array(partitionCount);
    this.#cleanOffsets = new Float64Array(partitionCount);
    this.#texts = Array.from({ length: partitionCount }, () => "");
    const length = Math.ceil(partitionCount / CHUNK_POSITIONS);
    this.#chunks = Array.from({ length }, (_, chunk) => this.#join(chunk));
  }

  /** Sets the first position of a partition. */
  begin(partition: number, offset: number, cleanOffset: number, splitOffset = 0): void {
    if (offset < splitOffset) this.#splitOffsets.set(partition, splitOffset);
    this.move(partition, offset, cleanOffset);
  }

  /** Without `cleanOffset`, the partition keeps its value. */
  move(partition: number, offset: number, cleanOffset?: number): void {
    this.offsetSum += offset - (this.#offsets[partition] ?? 0);
    this.#offsets[partition] = offset;
    if (cleanOffset !== undefined) this.#cleanOffsets[partition] = cleanOffset;
    this.#moved.add(partition);
    this.#cursor = undefined;
  }

  /** A partition that has never moved has no position in it. */
  get cursor(): string {
    if (this.#cursor !== undefined) return this.#cursor;
    const changed = new Set<number>();
    for (const partition of this.#moved) {
      const offset = this.#offsets[partition] ?? 0;
      const cleanOffset = this.#cleanOffsets[partition] ?? 0;
      this.#texts[partition] = formatPosition({ offset, cleanOffset });
      if (offset >= (this.#splitOffsets.get(partition) ?? Number.POSITIVE_INFINITY))
        this.#splitOffsets.delete(partition);
      changed.add(Math.floor(partition / CHUNK_POSITIONS));
    }
    this.#moved.clear();
    for (const chunk of changed) this.#chunks[chunk] = this.#join(chunk);
    const text = joinCursor(this.#chunks, this.#topicId);
    this.#cursor = this.#splitOffsets.size > 0 ? markedBeforeSplit(text) : text;
    return this.#cursor;
  }

  #join(chunk: number): string {
    const from = chunk * CHUNK_POSITIONS;
    return this.#texts.slice(from, from + CHUNK_POSITIONS).join("-");
  }
}
