import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, struct, TEXT } from "../base/codec.ts";
import { assert } from "../base/errors.ts";
import { TRANSACTIONAL_SUFFIX } from "../storage/batches/kafka-format.ts";
import { type Refusal, refuse } from "./errors.ts";
import { clientIdOf, ownerOf } from "./producer-owners.ts";
import { PRODUCERS_MAX, ProducerSlots } from "./producer-slots.ts";
import type { AppendedBatch, Verdict } from "./producers.ts";
import type { KafkaProducerBatch } from "./topics.ts";
import type { TransactionTable } from "./transactions/table.ts";

/** Kafka's clients keep at most this many batches of a partition in flight. */
const BATCHES_KEPT = 5;

/** The memory of a producer with all its batches. `test/kafka/groups/memory.test.ts` measures it. */
export const KAFKA_PRODUCER_BYTES = 1_088;

/** By default, librdkafka retries a batch for this long, and the Java client for two minutes. */
export const RETRY_MS = 5 * 60_000;
/** An owner gets new producers until it has this multiple of the free slots. */
const OWNER_WEIGHT = 7;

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

/** Separates a producer's ID from the number of a restore. Kafka's IDs are in hexadecimal digits. */
const RESTORE_SEPARATOR = "@";

const PRODUCERS = listOf(struct({ id: TEXT, producer: PRODUCER }));

export interface KafkaProducerStatus {
  readonly producerId: number;
  readonly epoch: number;
  readonly isTransactional: boolean;
  /** The sequence number and the time of its last record. */
  readonly lastSequence: number;
  readonly appendTimeUs: number;
  /** The first offset of its open transaction. */
  readonly openOffset: number | undefined;
}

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

  get count(): number {
    return this.#slots.all.size;
  }

  /** Producers with an owner are not evicted, so the idle ones must be forgotten in time. */
  get isCrowded(): boolean {
    return this.#slots.owned.total > PRODUCERS_MAX / 2;
  }

  /**
   * Whether a new producer can be added without evicting one that may still retry, which would append its batch again.
   * @param pendingCount the batches that may be applied first. Each may add a producer, or save one from eviction
   */
  hasRoomFor(
    id: string,
    pendingCount: number,
    nowUs: number,
    transactions: TransactionTable,
  ): boolean {
    const { all, owned } = this.#slots;
    const owner = ownerOf(id);
    if (owner !== undefined)
      return (
        owned.countOf(owner) + pendingCount <
        OWNER_WEIGHT * (PRODUCERS_MAX - owned.total - pendingCount)
      );
    const isPinned = pinnedBy(transactions);
    let missing = all.size - owned.total + pendingCount + 1 - PRODUCERS_MAX;
    for (const [other, producer] of all) {
      if (missing <= 0) break;
      if (ownerOf(other) !== undefined || isPinned?.(other, producer)) continue;
      // A time in the far future comes from a wrong clock, and must not lock out new producers until then.
      const ageUs = Math.abs(nowUs - (producer.batches.at(-1)?.appendTimeUs ?? 0));
      if (!isTransactional(other) && ageUs < RETRY_MS * 1_000) return false;
      missing -= 1;
    }
    return missing <= 0;
  }

  /** Whether {@link forgetIdle} would remove a producer. */
  hasIdle(beforeUs: number, transactions?: TransactionTable): boolean {
    const isPinned = pinnedBy(transactions);
    for (const [id, producer] of this.#slots.all)
      if (!isPinned?.(id, producer)) return isIdle(producer, beforeUs);
    return false;
  }

  /** Removes the producers that appended their last batch before that time, and have no open transaction. */
  forgetIdle(beforeUs: number, transactions?: TransactionTable): void {
    const isPinned = pinnedBy(transactions);
    for (const [id, producer] of this.#slots.all)
      if (isIdle(producer, beforeUs) && !isPinned?.(id, producer)) this.#slots.delete(id);
  }

  /**
   * Judges a batch and changes nothing. Only a leader of version 0.6.0 proposes batches under the ID of a restored
   * producer: see {@link idAfterRestore}.
   */
  judge({ id, epoch, sequence, mayResume }: KafkaProducerBatch, recordCount: number): Verdict {
    const producer = this.#slots.all.get(id);
    const producerId = clientIdOf(id);
    if (producer !== undefined && epoch < producer.epoch) {
      const currentEpoch = producer.epoch;
      return { refusal: refuse("PRODUCER_FENCED", { producerId, epoch, currentEpoch }) };
    }
    const batches = epoch === producer?.epoch ? producer.batches : [];
    const answer = answerAmong(batches, sequence, recordCount);
    if (answer !== undefined) return { answer };
    const last = batches.at(-1);
    const expectedSequence = last ? (last.sequence + last.recordCount) % SEQUENCE_END : 0;
    if (sequence === expectedSequence) return {};
    const isAhead = (sequence - expectedSequence + SEQUENCE_END) % SEQUENCE_END < SEQUENCE_END / 2;
    if (producer === undefined || (producer.isRestored && isAhead))
      return mayResume ? {} : { refusal: refuse("PRODUCER_UNKNOWN", { producerId }) };
    return { refusal: refuse("SEQUENCE_GAP", { producerId, sequence, expectedSequence }) };
  }

  /** Remembers a batch that {@link judge} has accepted. */
  appended(
    { id, epoch, sequence }: KafkaProducerBatch,
    answer: AppendedBatch,
    transactions?: TransactionTable,
  ): void {
    const producer = this.#slots.all.get(id);
    assert(epoch >= (producer?.epoch ?? 0), "A fenced Kafka producer has appended a batch");
    const earlier = epoch === producer?.epoch ? producer.batches.slice(1 - BATCHES_KEPT) : [];
    const batches = [...earlier, { sequence, ...answer }];
    const isPinned = producer === undefined ? pinnedBy(transactions) : undefined;
    this.#slots.use(id, { epoch, isRestored: false, batches }, isPinned);
  }

  /** Leaves out the producers from before a restore. */
  describe(transactions: TransactionTable): KafkaProducerStatus[] {
    return [...this.#slots.all].flatMap(([id, { batches, epoch, isRestored }]) => {
      const last = batches.at(-1);
      if (isRestored || last === undefined) return [];
      const openOffset = openOf(id, transactions)?.records.nextFrom(0);
      return {
        producerId: producerNumberOf(id),
        epoch,
        isTransactional: isTransactional(id),
        lastSequence: (last.sequence + last.recordCount - 1) % SEQUENCE_END,
        appendTimeUs: last.appendTimeUs,
        openOffset: Number.isFinite(openOffset) ? openOffset : undefined,
      };
    });
  }

  /**
   * The ID under which the leader of a restored topic proposes a producer's batches. The archived sequence numbers may be
   * those of another topic, so a producer that has them starts under a new ID, as an unknown one.
   * @param restoreNumber differs between a restored topic and its sources
   */
  idAfterRestore(id: string, restoreNumber: number): string {
    const newId = `${id}${RESTORE_SEPARATOR}${restoreNumber}`;
    const isRestored = this.#slots.all.get(id)?.isRestored ?? this.#slots.all.has(newId);
    return isRestored ? newId : id;
  }

  has(id: string): boolean {
    return this.#slots.all.has(id);
  }

  /** The newest batch from before the restore that has these numbers. It may have other records. It scans the table. */
  findArchived({ id, epoch, sequence }: KafkaProducerBatch, recordCount: number) {
    const prefix = id + RESTORE_SEPARATOR;
    let found: AppendedBatch | undefined;
    for (const [storedId, producer] of this.#slots.all) {
      if (!producer.isRestored || producer.epoch !== epoch) continue;
      if (storedId === id || storedId.startsWith(prefix))
        found = answerAmong(producer.batches, sequence, recordCount) ?? found;
    }
    return found;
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

/** The producer ID as Kafka's requests have it. Those that the server assigns are below 2^53, and so exact. */
function producerNumberOf(storedId: string): number {
  return Number.parseInt(clientIdOf(storedId), 16);
}

/** Why the producer cannot append outside a transaction; undefined if it can. */
export function refusalOfPlainBatch(
  { id }: KafkaProducerBatch,
  transactions: TransactionTable,
): Refusal | undefined {
  // A producer with an owner cannot have a transaction, whatever ID it has chosen.
  if (transactions.openCount === 0 || ownerOf(id) !== undefined) return undefined;
  if (transactions.openOf(producerNumberOf(id)) === undefined) return undefined;
  // The sender may not be the owner of the transactional ID, so the error does not name it.
  const why = "the producer has an open transaction, and the batch is not transactional";
  return refuse("TRANSACTION_STATE_INVALID", { transactionalId: "", why });
}

function isTransactional(storedId: string): boolean {
  return clientIdOf(storedId).includes(TRANSACTIONAL_SUFFIX);
}

function openOf(storedId: string, transactions: TransactionTable) {
  return isTransactional(storedId) ? transactions.openOf(producerNumberOf(storedId)) : undefined;
}

/** A retry of a forgotten producer would be appended again, and its transaction would commit both copies. */
function pinnedBy(transactions: TransactionTable | undefined) {
  if (!transactions?.openCount) return undefined;
  return (id: string, { isRestored }: Decoded<typeof PRODUCER>) =>
    !isRestored && openOf(id, transactions) !== undefined;
}

function isIdle({ batches }: Decoded<typeof PRODUCER>, beforeUs: number): boolean {
  return (batches.at(-1)?.appendTimeUs ?? 0) < beforeUs;
}

function answerAmong(
  batches: Decoded<typeof PRODUCER>["batches"],
  sequence: number,
  recordCount: number,
): AppendedBatch | undefined {
  const kept = batches.find((one) => one.sequence === sequence && one.recordCount === recordCount);
  return kept && { firstOffset: kept.firstOffset, recordCount, appendTimeUs: kept.appendTimeUs };
}
