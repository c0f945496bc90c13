import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { INTEGER, listOf, struct } from "../../base/codec.ts";

/** The memory of a producer: three numbers, and the spare room of their arrays. */
export const FINISHED_PRODUCER_BYTES = 48;

/** Sequence numbers wrap around to 0 here. */
export const SEQUENCE_END = 2 ** 31;

const COLUMN = listOf(INTEGER);
const TABLE = struct({ evictedUs: INTEGER, ids: COLUMN, positions: COLUMN, timesUs: COLUMN });

/** The last record that a producer has appended to a partition. */
export interface ProducerPosition {
  readonly epoch: number;
  readonly lastSequence: number;
  readonly appendTimeUs: number;
}

/**
 * The transactional producers of a partition that have no open transaction there (ADR 95). None of them waits for the
 * response to a batch, so its position is enough: it keeps a delayed copy of an old batch out of the next transaction.
 */
export class FinishedProducers {
  /** These three have an item for each producer, in the order of addition. */
  #ids: number[] = [];
  #positions: number[] = [];
  #timesUs: number[] = [];
  #evictedUs = 0;

  get count(): number {
    return this.#ids.length;
  }

  /** The latest append of a producer that {@link evictBeyond} has removed; 0 if there is none. */
  get evictedUs(): number {
    return this.#evictedUs;
  }

  /** It scans the IDs, which happens only for the first batch of a transaction. */
  get(producerId: number): ProducerPosition | undefined {
    const at = this.#ids.indexOf(producerId);
    return at < 0 ? undefined : this.#positionAt(at);
  }

  list(): (ProducerPosition & { readonly producerId: number })[] {
    return this.#ids.map((producerId, at) => ({ producerId, ...this.#positionAt(at) }));
  }

  add(producerId: number, { appendTimeUs, epoch, lastSequence }: ProducerPosition): void {
    this.#ids.push(producerId);
    this.#positions.push(epoch * SEQUENCE_END + lastSequence);
    this.#timesUs.push(appendTimeUs);
  }

  delete(producerId: number): void {
    const at = this.#ids.indexOf(producerId);
    if (at >= 0) this.#remove(at, 1);
  }

  /** Removes the oldest producers until at most `countMax` remain. */
  evictBeyond(countMax: number): void {
    const excess = Math.max(0, this.count - countMax);
    for (const timeUs of this.#timesUs.slice(0, excess))
      this.#evictedUs = Math.max(this.#evictedUs, timeUs);
    this.#remove(0, excess);
  }

  hasIdle(beforeUs: number): boolean {
    return (this.#timesUs[0] ?? beforeUs) < beforeUs;
  }

  forgetIdle(beforeUs: number): void {
    const isKept = (_: number, at: number) => (this.#timesUs[at] ?? 0) >= beforeUs;
    this.#ids = this.#ids.filter(isKept);
    this.#positions = this.#positions.filter(isKept);
    this.#timesUs = this.#timesUs.filter(isKept);
  }

  /** Bytes: see {@link TABLE}. */
  encode(writer: ByteWriter): void {
    const [ids, positions, timesUs] = [this.#ids, this.#positions, this.#timesUs];
    TABLE.write(writer, { evictedUs: this.#evictedUs, ids, positions, timesUs });
  }

  static decode(reader: ByteReader): FinishedProducers {
    const saved = TABLE.read(reader);
    const table = new FinishedProducers();
    table.#evictedUs = saved.evictedUs;
    table.#ids = [...saved.ids];
    table.#positions = [...saved.positions];
    table.#timesUs = [...saved.timesUs];
    return table;
  }

  #positionAt(at: number): ProducerPosition {
    const position = this.#positions[at] ?? 0;
    return {
      epoch: Math.floor(position / SEQUENCE_END),
      lastSequence: position % SEQUENCE_END,
      appendTimeUs: this.#timesUs[at] ?? 0,
    };
  }

  #remove(first: number, count: number): void {
    for (const column of [this.#ids, this.#positions, this.#timesUs]) column.splice(first, count);
  }
}
