// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { BufferPool, PooledBuffer } from "../../base/buffer-pool.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { assert, InvariantError, messageOf } from "../../base/errors.ts";
import { convertStored } from "../../storage/batches/batch-frame.ts";
import type { StoredBatch } from "../../storage/batches/stored-batch.ts";
import type { DuplicateRecord } from "../records/appends.ts";
import { withoutErasing } from "../records/erasing-mark.ts";
import type { AppendCommand } from "../state/batches.ts";
import type { CommandOutcome } from "../state/partition-state.ts";

/** Records that are appended together. */
export interface NewRecords extends RecordSpans<Uint32Array> {
  readonly firstOffset: number;
  readonly appendTimeUs: number;
  /** If it is set, the first use of the records' bytes or places decodes it. */
  readonly stored?: StoredBatch;
  /** The records of {@link stored} that lack their mark there. */
  readonly keptTombstones?: AppendCommand["keptTombstones"];
}

/** The records of an entry whose batches were accepted. */
export class AcceptedRecords {
  /** In order. Each stored batch is one part, and so are all records between two of them. */
  readonly parts: NewRecords[] = [];
  /** The size of the stored batches among them that are written as they are. */
  storedBytes = 0;
  readonly #pool: BufferPool;
  #run: AcceptedRun;

  /** @param records those of the entry; their lists are reused */
  constructor(records: RecordSpans<Uint32Array>, pool: BufferPool) {
    this.#run = new AcceptedRun(records);
    this.#pool = pool;
  }

  /** To be called with each batch of the entry, in order. */
  judged(command: AppendCommand, outcome: CommandOutcome): void {
    const run = this.#run;
    if (command.stored === undefined) {
      const wasEmpty = run.count === 0;
      run.judged(command, outcome);
      if (wasEmpty && run.count > 0) this.parts.push(run);
    } else if (outcome.kind === "appended" && !outcome.duplicate) {
      const { stored, keptTombstones } = command;
      this.parts.push(new AcceptedBatch(stored, keptTombstones, outcome, this.#pool));
      if (keptTombstones === undefined) this.storedBytes += stored.bytes.length;
      if (run.count > 0) this.#run = run.rest();
    }
  }

  /** The parts must not be used afterwards. */
  release(): void {
    for (const part of this.parts) if (part instanceof AcceptedBatch) part.buffer?.release();
  }
}

/** A replica decompresses a stored batch only if a reader or a condition needs its keys. */
class AcceptedBatch implements NewRecords {
  readonly stored: StoredBatch;
  readonly keptTombstones: NewRecords["keptTombstones"];
  readonly count: number;
  readonly firstOffset: number;
  readonly appendTimeUs: number;
  buffer: PooledBuffer | undefined;
  readonly #pool: BufferPool;
  #records: RecordSpans<Uint32Array> | undefined;

  constructor(
    stored: StoredBatch,
    keptTombstones: NewRecords["keptTombstones"],
    place: Pick<NewRecords, "firstOffset" | "appendTimeUs">,
    pool: BufferPool,
  ) {
    this.stored = stored;
    this.keptTombstones = keptTombstones;
    this.count = stored.count;
    this.firstOffset = place.firstOffset;
    this.appendTimeUs = place.appendTimeUs;
    this.#pool = pool;
  }

  get bytes(): Uint8Array {
    return this.#decoded().bytes;
  }

  get starts(): Uint32Array {
    return this.#decoded().starts;
  }

  get ends(): Uint32Array {
    return this.#decoded().ends;
  }

  #decoded(): RecordSpans<Uint32Array> {
    if (this.#records !== undefined) return this.#records;
    try {
      const records = convertStored(this.stored, (byteCount) => {
        this.buffer = this.#pool.take(byteCount);
        return this.buffer?.bytes;
      });
      this.#records = this.keptTombstones ? withoutErasing(records, this.keptTombstones) : records;
      return this.#records;
    } catch (error) {
      // Replicas that do not decode the batch apply it, so this one must stop rather than skip the entry as malformed.
      throw new InvariantError(
        `A batch that its leader has validated cannot be decoded. ${messageOf(error)}`,
      );
    }
  }
}

/**
 * Accepted records that the entry has one by one. They are moved together, since accepted batches follow each
 * other in the topic even if others between them were refused.
 */
class AcceptedRun implements NewRecords {
  readonly bytes: Uint8Array;
  readonly starts: Uint32Array;
  readonly ends: Uint32Array;
  /** Offset of the first record. */
  firstOffset = 0;
  /** Append time of all records: one entry has one clock. */
  appendTimeUs = 0;
  count = 0;
  /** Records of the batches of which the outcome is known. */
  #judgedCount = 0;

  /** @param records of the entry; the lists are used for this one */
  constructor({ bytes, starts, ends }: Omit<RecordSpans<Uint32Array>, "count">) {
    this.bytes = bytes;
    this.starts = starts;
    this.ends = ends;
  }

  /** An empty run for the batches that have not been judged yet. */
  rest(): AcceptedRun {
    const at = this.#judgedCount;
    return new AcceptedRun({
      bytes: this.bytes,
      starts: this.starts.subarray(at),
      ends: this.ends.subarray(at),
    });
  }

  judged({ recordCount }: AppendCommand, outcome: CommandOutcome): void {
    const first = this.#judgedCount;
    this.#judgedCount += recordCount;
    if (outcome.kind !== "appended" || outcome.duplicate) return;
    if (this.count === 0) {
      this.firstOffset = outcome.firstOffset;
      this.appendTimeUs = outcome.appendTimeUs;
    }
    assert(outcome.firstOffset === this.firstOffset + this.count, "Offsets are not dense");
    if (outcome.duplicates !== undefined) {
      this.#keepOthers(first, outcome.duplicates);
      return;
    }
    if (this.count < first) {
      this.starts.copyWithin(this.count, first, this.#judgedCount);
      this.ends.copyWithin(this.count, first, this.#judgedCount);
    }
    this.count += recordCount;
  }

  /** Accepts the records of the batch that begins at `first`, except for its duplicates. */
  #keepOthers(first: number, duplicates: readonly DuplicateRecord[]): void {
    let skipped = 0;
    for (let at = first; at < this.#judgedCount; at += 1) {
      if (duplicates[skipped]?.index === at - first) skipped += 1;
      else {
        this.starts[this.count] = this.starts[at]!;
        this.ends[this.count] = this.ends[at]!;
        this.count += 1;
      }
    }
  }
}
