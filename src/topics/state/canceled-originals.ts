import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import type { RecordRun } from "../records/reads.ts";
import { HIDDEN, select } from "../records/runs.ts";
import { ExactRanges } from "../transactions/ranges.ts";

/** The state depends on these numbers, so they never change. */
const RANGES_MAX = 250_000;
const RANGES_KEPT = 225_000;

/**
 * The originals of the delayed records that were canceled: a part of `PartitionState`. Readers do not get them, because they
 * cannot see a cancellation, and would start the job again in a copy of the topic. If there are too many, the oldest reappear.
 */
export class CanceledOriginals {
  readonly #offsets: ExactRanges;

  constructor(offsets = new ExactRanges()) {
    this.#offsets = offsets;
  }

  get isUnused(): boolean {
    return this.#offsets.rangeCount === 0;
  }

  /** Notes the cancellations among these copies. */
  note(copies: readonly Uint8Array[]): void {
    const offsets = this.#offsets;
    const found: FoundCopy = { originalOffset: 0, start: 0 };
    for (const copy of copies) {
      if (!findCopy(copy, 0, copy.length, found) || found.start < copy.length) continue;
      if (found.dueMs !== undefined || offsets.has(found.originalOffset)) continue;
      const added = new ExactRanges();
      added.push(found.originalOffset, found.originalOffset + 1);
      offsets.addAll(added);
    }
    if (offsets.rangeCount > RANGES_MAX)
      offsets.dropBefore(offsets.endOf(offsets.rangeCount - RANGES_KEPT - 1));
  }

  /** Returns `run` itself if it has none of them. */
  hide(run: RecordRun): RecordRun {
    const offsets = this.#offsets;
    if (offsets.nextFrom(run.offsets[0] ?? run.resumeOffset) >= run.resumeOffset) return run;
    return select(run, (_bytes, start, _end, offset) => (offsets.has(offset) ? HIDDEN : start));
  }

  trim(before: number): void {
    if (!this.isUnused) this.#offsets.dropBefore(before);
  }

  encode(writer: ByteWriter): void {
    this.#offsets.encode(writer);
  }

  /** @throws MalformedBytesError */
  static decode(reader: ByteReader): CanceledOriginals {
    const offsets = ExactRanges.decode(reader);
    if (offsets.rangeCount > RANGES_MAX)
      throw new MalformedBytesError("A topic has too many ranges of canceled records");
    return new CanceledOriginals(offsets);
  }
}
