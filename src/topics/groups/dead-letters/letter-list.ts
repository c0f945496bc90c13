import { ByteReader, ByteWriter, EMPTY_BYTES, MalformedBytesError } from "../../../base/bytes.ts";
import { elementAt } from "../../../base/errors.ts";
import { firstNotBefore } from "../../../base/search.ts";
import { shortReason } from "../failures.ts";
import {
  CHUNK_LETTERS_MAX,
  type Chunk,
  encodeChunk,
  type Letter,
  type LetterRow,
  readLetters,
  readRows,
  toChunk,
} from "./chunk.ts";

/** The memory of a chunk's objects. */
const CHUNK_BYTES = 320;

const SHORTENED_BYTES = 100;
const SHORTENED_NOTE = " [shortened to save memory]";

/** The packed dead letters of one consumer group, by rising offset. A change rewrites only the chunks that it concerns. */
export class LetterList {
  readonly #chunks: Chunk[] = [];
  readonly #totals = { deadCount: 0, retriedCount: 0, rowBytes: 0, failureBytes: 0 };

  get totals(): Readonly<
    Record<"deadCount" | "retriedCount" | "rowBytes" | "failureBytes", number>
  > {
    return this.#totals;
  }

  /** It is Infinity if the list is empty. */
  get firstOffset(): number {
    return this.#chunks[0]?.firstOffset ?? Number.POSITIVE_INFINITY;
  }

  find(offset: number): Letter | undefined {
    const chunk = this.#chunks[this.#indexOf(offset)];
    if (chunk === undefined) return undefined;
    const at = readRows(chunk.rows).findIndex((row) => row.offset === offset);
    return at < 0 ? undefined : readLetters(chunk)[at];
  }

  /** Returns the first offset whose failure may have been at `timeUs` or later, or Infinity. */
  firstFailedSince(timeUs: number): number {
    for (const chunk of this.#chunks) {
      if (chunk.lastTimeUs < timeUs) continue;
      const found = readLetters(chunk).find(
        ({ failure }) => (failure.failTimeUs ?? timeUs) >= timeUs,
      );
      if (found !== undefined) return found.offset;
    }
    return Number.POSITIVE_INFINITY;
  }

  /** Yields the rows from the offset `from` on. */
  *rows(from = 0): Generator<LetterRow, void, void> {
    for (let at = this.#indexOf(from); at < this.#chunks.length; at += 1)
      for (const row of readRows(elementAt(this.#chunks, at).rows))
        if (row.offset >= from) yield row;
  }

  /** Returns the first `limit` letters of one kind from the offset `from` on. */
  list(kind: "dead" | "retried", from: number, limit: number): Letter[] {
    const found: Letter[] = [];
    const wantsRetried = kind === "retried";
    const isWanted = (one: Letter) => one.offset >= from && one.isRetried === wantsRetried;
    for (let at = this.#indexOf(from); at < this.#chunks.length && found.length < limit; at += 1) {
      const chunk = elementAt(this.#chunks, at);
      if (chunk.retriedCount === (wantsRetried ? 0 : chunk.count)) continue;
      found.push(...readLetters(chunk).filter(isWanted));
    }
    return found.slice(0, limit);
  }

  /** Adds, replaces or removes the letter at each of the offsets, according to what `change` returns. */
  update(
    offsets: readonly number[],
    change: (known: Letter | undefined, offset: number) => Letter | undefined,
  ): void {
    const rising = offsets.toSorted((left, right) => left - right);
    for (let next = 0; next < rising.length;) {
      const lastIndex = Math.max(0, this.#chunks.length - 1);
      const at = Math.min(this.#indexOf(elementAt(rising, next)), lastIndex);
      const chunk = this.#chunks[at];
      const last = chunk && at < lastIndex ? chunk.lastOffset : Number.POSITIVE_INFINITY;
      const letters = new Map((chunk ? readLetters(chunk) : []).map((one) => [one.offset, one]));
      let isChanged = false;
      for (; next < rising.length && elementAt(rising, next) <= last; next += 1) {
        const offset = elementAt(rising, next);
        const known = letters.get(offset);
        const changed = change(known, offset);
        isChanged ||= changed !== known;
        if (changed === undefined) letters.delete(offset);
        else letters.set(offset, changed);
      }
      if (isChanged) this.#rewrite(at, [...letters.values()]);
    }
  }

  /** Removes the letters outside [from, end), and with `dropsRetried` also the retried ones. */
  keep(from: number, end: number, dropsRetried = false): void {
    const isKept = ({ offset, isRetried }: Letter) =>
      offset >= from && offset < end && !(dropsRetried && isRetried);
    for (let at = this.#chunks.length - 1; at >= 0; at -= 1) {
      const chunk = elementAt(this.#chunks, at);
      const { firstOffset, lastOffset, retriedCount } = chunk;
      if (lastOffset < from || firstOffset >= end) this.#splice(at, 1, []);
      else if (firstOffset < from || lastOffset >= end || (dropsRetried && retriedCount > 0)) {
        this.#rewrite(at, readLetters(chunk).filter(isKept));
      }
    }
  }

  /**
   * Removes the first chunks until the rows fit. The last chunk and those with retried letters stay.
   * @returns the offset after the last removed letter, or 0
   */
  limitRows(bytesMax: number): number {
    let end = 0;
    for (let at = 0; at < this.#chunks.length - 1 && this.#totals.rowBytes > bytesMax;) {
      const { retriedCount, lastOffset } = elementAt(this.#chunks, at);
      if (retriedCount > 0) at += 1;
      else {
        this.#splice(at, 1, []);
        end = lastOffset + 1;
      }
    }
    return end;
  }

  /** Drops the oldest failures until the others fit. Those of the most recent chunk are shortened first. */
  limitFailures(bytesMax: number): void {
    const fits = () => this.#totals.failureBytes <= bytesMax;
    if (fits()) return;
    const byAge = this.#chunks.filter(({ failures }) => failures.length > 0);
    byAge.sort((left, right) => left.lastTimeUs - right.lastTimeUs);
    for (const chunk of byAge) {
      const at = this.#indexOf(chunk.firstOffset);
      if (chunk === byAge.at(-1))
        this.#splice(at, 1, [encodeChunk(readLetters(chunk).map(shorten), chunk.lastTimeUs)]);
      if (!fits()) this.#splice(at, 1, [{ ...chunk, failures: EMPTY_BYTES }]);
      if (fits()) return;
    }
  }

  /** Returns the index of the first chunk that does not end before `offset`. */
  #indexOf(offset: number): number {
    const chunks = this.#chunks;
    return firstNotBefore(0, chunks.length, (at) => elementAt(chunks, at).lastOffset < offset);
  }

  /** Replaces a chunk. It is merged with the previous one if both are small, and split if it is too large. */
  #rewrite(at: number, letters: Letter[]): void {
    const previous = this.#chunks[at - 1];
    const isMerged = previous && previous.count + letters.length <= CHUNK_LETTERS_MAX / 2;
    if (isMerged) letters.push(...readLetters(previous));
    letters.sort((left, right) => left.offset - right.offset);
    // Most letters are added at the end. Elsewhere, an even split leaves room for more.
    const evenCount = Math.ceil(letters.length / Math.ceil(letters.length / CHUNK_LETTERS_MAX));
    const count = at >= this.#chunks.length - 1 ? CHUNK_LETTERS_MAX : evenCount;
    const lastTimeUs = Math.max(
      this.#chunks[at]?.lastTimeUs ?? 0,
      isMerged ? previous.lastTimeUs : 0,
    );
    const chunks: Chunk[] = [];
    while (letters.length > 0) chunks.push(encodeChunk(letters.splice(0, count), lastTimeUs));
    if (isMerged) this.#splice(at - 1, 2, chunks);
    else this.#splice(at, 1, chunks);
  }

  #splice(at: number, count: number, added: readonly Chunk[]): void {
    for (const chunk of this.#chunks.splice(at, count, ...added)) this.#count(chunk, -1);
    for (const chunk of added) this.#count(chunk, 1);
  }

  #count({ count, retriedCount, rows, failures }: Chunk, sign: 1 | -1): void {
    this.#totals.deadCount += sign * (count - retriedCount);
    this.#totals.retriedCount += sign * retriedCount;
    this.#totals.rowBytes += sign * (rows.length + CHUNK_BYTES);
    this.#totals.failureBytes += sign * failures.length;
  }

  /** Bytes: `[count]`, per chunk `[size of rows][size of failures][last time]`, then per chunk `[rows][failures]`. */
  encode(): Uint8Array[] {
    const head = new ByteWriter().varint(this.#chunks.length);
    for (const { rows, failures, lastTimeUs } of this.#chunks) {
      head.varint(rows.length).varint(failures.length).varint(lastTimeUs);
    }
    return [head.bytes, ...this.#chunks.flatMap(({ rows, failures }) => [rows, failures])];
  }

  /** Fills an empty list. It does not check the failures. @throws MalformedBytesError */
  read(reader: ByteReader): void {
    const count = reader.varint();
    const head = new ByteReader(reader.bytes, reader.at);
    for (let left = 3 * count; left > 0; left -= 1) reader.varint();
    // A view would keep the whole state in memory.
    const copy = () => new Uint8Array(reader.raw(head.varint()));
    for (let at = 0; at < count; at += 1) {
      const chunk = toChunk(copy(), copy(), head.varint());
      if (chunk.firstOffset <= (this.#chunks.at(-1)?.lastOffset ?? -1)) {
        throw new MalformedBytesError("The dead letters of a consumer group are not sorted");
      }
      this.#splice(at, 0, [chunk]);
    }
  }

  /** @throws MalformedBytesError */
  checkFailures(): void {
    for (const chunk of this.#chunks) if (chunk.failures.length > 0) readLetters(chunk);
  }
}

function shorten(letter: Letter): Letter {
  const { failure } = letter;
  const start = shortReason(failure.reason, SHORTENED_BYTES);
  if (start.length + SHORTENED_NOTE.length >= failure.reason.length) return letter;
  return { ...letter, failure: { ...failure, reason: start + SHORTENED_NOTE } };
}
