import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, struct, TEXT } from "../base/codec.ts";
import { refuse } from "./errors.ts";
import { clientIdOf } from "./producer-owners.ts";
import { ProducerSlots } from "./producer-slots.ts";
import type { AppendedBatch, Verdict } from "./producers.ts";
import type { KafkaProducerBatch } from "./topics.ts";

/** Kafka's clients keep at most this many batches of a partition in flight. */
const BATCHES_KEPT = 5;

/** Sequence numbers wrap around to 0 here. */
const SEQUENCE_END = 2 ** 31;

const PRODUCER = struct({
  epoch: INTEGER,
  /** The topic was restored after the last batch, so it may lack later ones that were acknowledged. */
  isRestored: FLAG,
  /** Oldest first, and never empty. */
  batches: listOf(
    struct({
      sequence: INTEGER,
      firstOffset: INTEGER,
      recordCount: INTEGER,
      appendTimeUs: INTEGER,
    }),
  ),
});

const PRODUCERS = listOf(struct({ id: TEXT, producer: PRODUCER }));

/**
 * The idempotent producers of Kafka's protocol in one partition (KIP-98). Unlike ours, they count records and not
 * batches, raise their epochs themselves, and are not opened first. They have a table of their own, because each start
 * of such a client takes a new ID, and would evict our producers.
 */
export class KafkaProducerTable {
  readonly #slots = new ProducerSlots<Decoded<typeof PRODUCER>>();

  get isEmpty(): boolean {
    return this.#slots.all.size === 0;
  }

  /** Judges a batch and changes nothing. */
  judge({ id, epoch, sequence, mayResume }: KafkaProducerBatch, recordCount: number): Verdict {
    const producer = this.#slots.all.get(id);
    const producerId = clientIdOf(id);
    if (producer !== undefined && epoch < producer.epoch) {
      const currentEpoch = producer.epoch;
      return { refusal: refuse("PRODUCER_FENCED", { producerId, epoch, currentEpoch }) };
    }
    const batches = epoch === producer?.epoch ? producer.batches : [];
    const kept = batches.find(
      (one) => one.sequence === sequence && one.recordCount === recordCount,
    );
    if (kept !== undefined) {
      const { firstOffset, appendTimeUs } = kept;
      return { answer: { firstOffset, recordCount, appendTimeUs } };
    }
    const last = batches.at(-1);
    const expectedSequence = last ? (last.sequence + last.recordCount) % SEQUENCE_END : 0;
    if (sequence === expectedSequence) return {};
    const isAhead = (sequence - expectedSequence + SEQUENCE_END) % SEQUENCE_END < SEQUENCE_END / 2;
    if (producer === undefined || (producer.isRestored && isAhead))
      return mayResume ? {} : { refusal: refuse("PRODUCER_UNKNOWN", { producerId }) };
    return { refusal: refuse("SEQUENCE_GAP", { producerId, sequence, expectedSequence }) };
  }

  /** Remembers a batch that {@link judge} has accepted. */
  appended({ id, epoch, sequence }: KafkaProducerBatch, answer: AppendedBatch): void {
    const producer = this.#slots.all.get(id);
    const earlier = epoch === producer?.epoch ? producer.batches.slice(1 - BATCHES_KEPT) : [];
    const batches = [...earlier, { sequence, ...answer }];
    this.#slots.use(id, { epoch, isRestored: false, batches });
  }

  /** The table of a topic that was restored from this one, and whose records end before `nextOffset`. */
  restored(nextOffset: number): KafkaProducerTable {
    const table = new KafkaProducerTable();
    for (const [id, producer] of this.#slots.all) {
      const batches = producer.batches.filter(
        ({ firstOffset, recordCount }) => firstOffset + recordCount <= nextOffset,
      );
      if (batches.length > 0) table.#slots.use(id, { ...producer, isRestored: true, batches });
    }
    return table;
  }

  /** Bytes: see {@link PRODUCERS}. The producer that was idle for longest comes first. */
  encode(writer: ByteWriter): void {
    PRODUCERS.write(
      writer,
      Array.from(this.#slots.all, ([id, producer]) => ({ id, producer })),
    );
  }

  static decode(reader: ByteReader): KafkaProducerTable {
    const table = new KafkaProducerTable();
    for (const { id, producer } of PRODUCERS.read(reader)) table.#slots.use(id, producer);
    return table;
  }
}
