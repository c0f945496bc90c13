import { type ByteReader, type ByteWriter, encodeText } from "../../base/bytes.ts";
import { type Decoded, INTEGER, listOf, optional, struct, TEXT } from "../../base/codec.ts";
import { assert } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";

/** The consumer groups of Kafka's protocol that may have an offset in one partition. */
export const KAFKA_GROUPS_MAX = 4_096;
/** Their IDs and their metadata together. */
export const KAFKA_OFFSETS_BYTES_MAX = MIB;

/** The memory of an offset beside its texts. `test/kafka/groups/memory.test.ts` measures it. */
const KAFKA_OFFSET_BYTES = 320;
/** A text takes two bytes for each character if any of them is beyond Latin-1. */
const TEXT_GROWTH = 2;

/** Commits an offset, or deletes it. For `term` and `sequence`, see `CommitStamp`. */
export const KAFKA_OFFSET_CHANGE = struct({
  group: TEXT,
  term: INTEGER,
  sequence: INTEGER,
  committed: optional(struct({ offset: INTEGER, metadata: TEXT })),
});

export type KafkaOffsetChange = Decoded<typeof KAFKA_OFFSET_CHANGE>;

/**
 * - `done`: the change, or a later one of its group, is in effect.
 * - `fenced`: a later coordinator has written to the partition.
 * - `overtaken`: a later deletion was applied first, and may have been that of this group.
 * - `full`: the partition would exceed a limit.
 */
export type KafkaOffsetVerdict = "done" | "fenced" | "overtaken" | "full";

const STORED_OFFSET = struct({
  group: TEXT,
  offset: INTEGER,
  metadata: TEXT,
  commitTimeUs: INTEGER,
  /** The sequence number of its last change in the table's term; 0 if there was none. */
  sequence: INTEGER,
});

export type StoredKafkaOffset = Decoded<typeof STORED_OFFSET>;

const TABLE = struct({ term: INTEGER, deletedSequence: INTEGER, offsets: listOf(STORED_OFFSET) });

/** The offsets that the consumer groups of Kafka's protocol have committed in one partition. */
export class KafkaOffsetTable {
  /** The term of the latest coordinator that has written. */
  #term = 0;
  /** The sequence number of that coordinator's latest deletion. It stands for the deleted offsets, which are not remembered. */
  #deletedSequence = 0;
  readonly #offsets = new Map<string, StoredKafkaOffset>();
  #bytes = 0;

  get isUnused(): boolean {
    return this.#term === 0 && this.#deletedSequence === 0 && this.#offsets.size === 0;
  }

  /** The lowest stamp with which a first commit is stored, so that it supersedes none of the coordinator's. */
  get lowestStamp(): Pick<KafkaOffsetChange, "sequence" | "term"> {
    return { term: this.#term, sequence: this.#deletedSequence };
  }

  get count(): number {
    return this.#offsets.size;
  }

  /** What counts towards {@link KAFKA_OFFSETS_BYTES_MAX}. */
  get bytes(): number {
    return this.#bytes;
  }

  get memoryBytes(): number {
    return this.#offsets.size * KAFKA_OFFSET_BYTES + TEXT_GROWTH * this.#bytes;
  }

  /** How {@link memoryBytes} would change by a commit. */
  growthBy(group: string, metadata: string): number {
    const before = this.#offsets.get(group);
    if (before?.metadata === metadata) return 0;
    const textBytes = bytesOf({ group, metadata }) - bytesOf(before);
    return (before === undefined ? KAFKA_OFFSET_BYTES : 0) + TEXT_GROWTH * textBytes;
  }

  get(group: string): StoredKafkaOffset | undefined {
    return this.#offsets.get(group);
  }

  all(): IterableIterator<StoredKafkaOffset> {
    return this.#offsets.values();
  }

  /** The verdict on a change that must not be stored; undefined for any other. Earlier coordinators are fenced from now on. */
  judge({ group, term, sequence, committed }: KafkaOffsetChange): KafkaOffsetVerdict | undefined {
    if (term < this.#term) return "fenced";
    if (term > this.#term) this.#beginTerm(term);
    const before = this.#offsets.get(group);
    if (before !== undefined && sequence < before.sequence) return "done";
    if (committed === undefined) return undefined;
    if (before === undefined && sequence < this.#deletedSequence) return "overtaken";
    if (before === undefined && this.#offsets.size >= KAFKA_GROUPS_MAX) return "full";
    const growth = bytesOf({ group, metadata: committed.metadata }) - bytesOf(before);
    return growth > 0 && this.#bytes + growth > KAFKA_OFFSETS_BYTES_MAX ? "full" : undefined;
  }

  apply(change: KafkaOffsetChange, clockUs: number): KafkaOffsetVerdict {
    const verdict = this.judge(change);
    if (verdict !== undefined) return verdict;
    const { group, sequence, committed } = change;
    if (committed !== undefined) {
      this.commit({ ...change, ...committed }, clockUs);
      return "done";
    }
    this.#deletedSequence = Math.max(this.#deletedSequence, sequence);
    this.#bytes -= bytesOf(this.#offsets.get(group));
    this.#offsets.delete(group);
    const isCounted = this.#offsets.size === 0 ? this.#bytes === 0 : this.#bytes >= 0;
    assert(isCounted, "%s Kafka offsets are counted as %s bytes", this.count, this.#bytes);
    return "done";
  }

  /** Stores an offset that {@link judge} has accepted. That of a transaction may be from an earlier term, and exceed the limits. */
  commit({ group, term, sequence, offset, metadata }: PendingOffset, commitTimeUs: number): void {
    // The map keeps its first key, so the offset shares that string.
    const stored = {
      group: this.#offsets.get(group)?.group ?? group,
      offset,
      metadata,
      commitTimeUs,
    };
    this.#set({ ...stored, sequence: term === this.#term ? sequence : 0 });
  }

  /**
   * The table of a topic that was restored from this one, and whose records end before `nextOffset`. It has no stamps,
   * because the terms of another cluster mean nothing, and its offsets expire as if they were committed at the restore.
   */
  restored(nextOffset: number, clockUs: number): KafkaOffsetTable {
    const table = new KafkaOffsetTable();
    for (const stored of this.all()) {
      const offset = Math.min(stored.offset, nextOffset);
      table.#set({ ...stored, offset, commitTimeUs: clockUs, sequence: 0 });
    }
    return table;
  }

  /** Bytes: see {@link TABLE}. The offsets are in the order of their first commits. */
  encode(writer: ByteWriter): void {
    const [term, deletedSequence] = [this.#term, this.#deletedSequence];
    TABLE.write(writer, { term, deletedSequence, offsets: [...this.all()] });
  }

  static decode(reader: ByteReader): KafkaOffsetTable {
    const { term, deletedSequence, offsets } = TABLE.read(reader);
    const table = new KafkaOffsetTable();
    table.#term = term;
    table.#deletedSequence = deletedSequence;
    for (const stored of offsets) table.#set(stored);
    return table;
  }

  #beginTerm(term: number): void {
    this.#term = term;
    this.#deletedSequence = 0;
    for (const stored of this.all()) this.#offsets.set(stored.group, { ...stored, sequence: 0 });
  }

  #set(stored: StoredKafkaOffset): void {
    this.#bytes += bytesOf(stored) - bytesOf(this.#offsets.get(stored.group));
    this.#offsets.set(stored.group, stored);
  }
}

/** The records of a partition from a committed offset on. As in Kafka's tools, offsets without a record count too. */
export function kafkaLagOf(
  offset: number,
  { startOffset, nextOffset }: { readonly startOffset: number; readonly nextOffset: number },
): number {
  return Math.max(0, nextOffset - Math.max(offset, startOffset));
}

function bytesOf(stored: Pick<StoredKafkaOffset, "group" | "metadata"> | undefined): number {
  return stored === undefined ? 0 : encodeText(stored.group + stored.metadata).length;
}

/** An offset of a Kafka group that takes effect with its transaction. For `term` and `sequence`, see `CommitStamp`. */
export const PENDING_OFFSET = struct({
  group: TEXT,
  term: INTEGER,
  sequence: INTEGER,
  offset: INTEGER,
  metadata: TEXT,
});

export type PendingOffset = Decoded<typeof PENDING_OFFSET>;
