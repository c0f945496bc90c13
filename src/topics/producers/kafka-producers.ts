import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { FLAG, INTEGER, listOf, struct, TEXT } from "../../base/codec.ts";
import { assert } from "../../base/errors.ts";
import { TRANSACTIONAL_SUFFIX } from "../../storage/batches/kafka-format.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import type { KafkaProducerBatch } from "../records/appends.ts";
import type { TransactionTable } from "../transactions/table.ts";
import { FinishedProducers, type ProducerPosition, SEQUENCE_END } from "./finished-producers.ts";
import {
  answerAmong,
  batchesOf,
  type KeptBatches,
  keepBatch,
  keptOf,
  lastBatchOf,
} from "./producer-batches.ts";
import { clientIdOf, ownerOf } from "./producer-owners.ts";
import { PRODUCERS_MAX, ProducerSlots } from "./producer-slots.ts";
import type { AppendedBatch, Verdict } from "./producers.ts";

/** The memory of a producer with all its batches. `test/kafka/groups/memory.test.ts` measures it. */
export const KAFKA_PRODUCER_BYTES = 1_088;

/** By default, librdkafka retries a batch for this long, and the Java client for two minutes. */
export const RETRY_MS = 5 * 60_000;
/** An owner gets new producers until it has this multiple of the free slots. */
const OWNER_WEIGHT = 7;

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

/** An append changes it in place, because a new object for each batch would outlive the next garbage collection. */
interface Producer {
  /** Its key in the slots. */
  readonly id: string;
  epoch: number;
  isRestored: boolean;
  /** Never empty. */
  readonly batches: KeptBatches;
}

export interface KafkaProducerStatus extends ProducerPosition {
  readonly producerId: number;
  readonly isTransactional: boolean;
  /** The first offset of its open transaction. */
  readonly openOffset: number | undefined;
}

/**
 * The idempotent producers of Kafka's protocol in one partition (KIP-98). Unlike ours, they count records and not
 * batches, raise their epochs themselves, and are not opened first. They have a table of their own, because each start
 * of such a client takes a new ID, and would evict our producers.
 */
export class KafkaProducerTable {
  readonly #slots = new ProducerSlots<Producer>();
  /** The IDs in the slots that {@link pack} takes when they have no open transaction, in the same order. */
  readonly #packable = new Set<string>();
  /** It exists from the first {@link pack} on. Transactional producers then neither evict others nor are evicted by them. */
  #packed: FinishedProducers | undefined;

  get isEmpty(): boolean {
    return this.unpackedCount === 0 && this.#packed === undefined;
  }

  get count(): number {
    return this.unpackedCount + this.packedCount;
  }

  get unpackedCount(): number {
    return this.#slots.all.size;
  }

  /** The transactional ones among {@link unpackedCount}. */
  get packableCount(): number {
    return this.#packable.size;
  }

  get packedCount(): number {
    return this.#packed?.count ?? 0;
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
    if (this.#packed !== undefined && isTransactional(id)) return true;
    const isPinned = this.#pinnedAgainst(id, transactions);
    let missing = all.size - owned.total + pendingCount + 1 - PRODUCERS_MAX;
    for (const [other, producer] of all) {
      if (missing <= 0) break;
      if (ownerOf(other) !== undefined || isPinned?.(other, producer)) continue;
      // A time in the far future comes from a wrong clock, and must not lock out new producers until then.
      const ageUs = Math.abs(nowUs - lastBatchOf(producer.batches).appendTimeUs);
      if (!isTransactional(other) && ageUs < RETRY_MS * 1_000) return false;
      missing -= 1;
    }
    return missing <= 0;
  }

  /** Whether {@link forgetIdle} would remove a producer. */
  hasIdle(beforeUs: number, transactions?: TransactionTable): boolean {
    if (this.#packed?.hasIdle(beforeUs)) return true;
    const isPinned = pinnedBy(transactions);
    for (const [id, producer] of this.#slots.all)
      if (!isPinned?.(id, producer)) return isIdle(producer, beforeUs);
    return false;
  }

  /** Removes the producers that appended their last batch before that time, and have no open transaction. */
  forgetIdle(beforeUs: number, transactions?: TransactionTable): void {
    const isPinned = pinnedBy(transactions);
    for (const [id, producer] of this.#slots.all)
      if (isIdle(producer, beforeUs) && !isPinned?.(id, producer)) this.#delete(id);
    this.#packed?.forgetIdle(beforeUs);
  }

  /** Whether {@link pack} would take `countMin` producers, evict some, or let transactions pass a table that fills up. */
  needsPacking(countMin: number, countMax: number, transactions: TransactionTable): boolean {
    if (this.#packed === undefined && this.unpackedCount > PRODUCERS_MAX / 2) return true;
    if (this.packedCount > countMax) return true;
    return this.packableCount >= countMin && this.#finished(transactions).length >= countMin;
  }

  /** Reduces the transactional producers without an open transaction to their positions, and keeps `countMax` of those. */
  pack(countMax: number, transactions: TransactionTable): void {
    this.#packed ??= new FinishedProducers();
    for (const id of this.#finished(transactions)) {
      const producer = this.#slots.all.get(id);
      assert(producer !== undefined, "A producer that was removed is still indexed");
      this.#packed.add(producerNumberOf(id), positionOf(producer));
      this.#delete(id);
    }
    this.#packed.evictBeyond(countMax);
  }

  /**
   * Judges a batch and changes nothing. Only a leader of version 0.6.0 proposes batches under the ID of a restored
   * producer: see {@link idAfterRestore}.
   */
  judge(
    { id, epoch, sequence, mayResume }: KafkaProducerBatch,
    recordCount: number,
    clockUs = 0,
  ): Verdict {
    const producer = this.#slots.all.get(id);
    const packed = isPackable(id) ? this.#packed : undefined;
    const last = producer ? positionOf(producer) : packed?.get(producerNumberOf(id));
    const producerId = clientIdOf(id);
    if (last === undefined) {
      // The batch may be a delayed copy of the first one of an evicted producer. Only a live client would send it again.
      const mayBeCopy =
        packed?.evictedUs && Math.abs(clockUs - packed.evictedUs) < RETRY_MS * 1_000;
      const isFirst = sequence === 0 && !mayBeCopy;
      return isFirst || mayResume ? {} : { refusal: refuse("PRODUCER_UNKNOWN", { producerId }) };
    }
    if (epoch < last.epoch)
      return {
        refusal: refuse("PRODUCER_FENCED", { producerId, epoch, currentEpoch: last.epoch }),
      };
    const batches = epoch === producer?.epoch ? producer.batches : [];
    const answer = answerAmong(batches, sequence, recordCount);
    if (answer !== undefined) return { answer };
    const expectedSequence = epoch === last.epoch ? (last.lastSequence + 1) % SEQUENCE_END : 0;
    if (sequence === expectedSequence) return {};
    const isAhead = (sequence - expectedSequence + SEQUENCE_END) % SEQUENCE_END < SEQUENCE_END / 2;
    if (producer?.isRestored && isAhead)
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
    if (producer === undefined) {
      const isPinned = this.#pinnedAgainst(id, transactions);
      if (isPackable(id)) this.#packed?.delete(producerNumberOf(id));
      const batches = keptOf([{ sequence, ...answer }]);
      this.#use({ id, epoch, isRestored: false, batches }, isPinned);
      return;
    }
    if (epoch !== producer.epoch) producer.batches.length = 0;
    producer.epoch = epoch;
    producer.isRestored = false;
    keepBatch(producer.batches, sequence, answer);
    this.#use(producer, undefined);
  }

  /** Leaves out the producers from before a restore. */
  describe(transactions: TransactionTable): KafkaProducerStatus[] {
    const unpacked = [...this.#slots.all].flatMap(([id, producer]) => {
      if (producer.isRestored) return [];
      const openOffset = openOf(id, transactions)?.records.nextFrom(0);
      return {
        producerId: producerNumberOf(id),
        ...positionOf(producer),
        isTransactional: isTransactional(id),
        openOffset: Number.isFinite(openOffset) ? openOffset : undefined,
      };
    });
    const packed = this.#packed?.list() ?? [];
    const knownIds = new Set(unpacked.map(({ producerId }) => producerId));
    // The child of a split has the open transactions of its parent, but not the producers.
    const inherited = [...transactions.open()].flatMap(({ beginUs, producer, records }) => {
      if (!producer || knownIds.has(producer.producerId) || records.rangeCount === 0) return [];
      const position = { epoch: producer.epoch, lastSequence: -1, appendTimeUs: beginUs };
      const { producerId } = producer;
      return { producerId, ...position, isTransactional: true, openOffset: records.nextFrom(0) };
    });
    return [
      ...inherited,
      ...packed.map((one) => ({ ...one, isTransactional: true, openOffset: undefined })),
      ...unpacked,
    ];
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

  /** Whether the producer has a slot. A packed one has none. */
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
      const batches = batchesOf(producer.batches).filter(
        ({ firstOffset, recordCount }) => firstOffset + recordCount <= nextOffset,
      );
      if (batches.length > 0)
        table.#slots.use(id, { ...producer, isRestored: true, batches: keptOf(batches) });
    }
    return table;
  }

  encode(writer: ByteWriter): void {
    this.encodeUnpacked(writer);
    this.#packed?.encode(writer);
  }

  /** Bytes: see {@link PRODUCERS}. The producer that was idle for longest comes first. A backup needs no more. */
  encodeUnpacked(writer: ByteWriter): void {
    PRODUCERS.write(
      writer,
      Array.from(this.#slots.all, ([id, { batches, epoch, isRestored }]) => ({
        id,
        producer: { epoch, isRestored, batches: batchesOf(batches) },
      })),
    );
  }

  static decode(reader: ByteReader): KafkaProducerTable {
    const table = new KafkaProducerTable();
    for (const { id, producer } of PRODUCERS.read(reader)) {
      const { batches, epoch, isRestored } = producer;
      table.#use({ id, epoch, isRestored, batches: keptOf(batches) }, () => true);
    }
    if (reader.remaining > 0) table.#packed = FinishedProducers.decode(reader);
    return table;
  }

  #finished(transactions: TransactionTable): string[] {
    return [...this.#packable].filter((id) => openOf(id, transactions) === undefined);
  }

  /** Selects the producers that the new one must not evict. */
  #pinnedAgainst(newId: string, transactions: TransactionTable | undefined) {
    const isOpen = pinnedBy(transactions);
    if (this.#packed === undefined) return isOpen;
    if (isTransactional(newId)) return () => true;
    return (id: string, producer: Producer) =>
      this.#packable.has(id) || isOpen?.(id, producer) === true;
  }

  #use(producer: Producer, isPinned: ReturnType<typeof pinnedBy>): void {
    const { id } = producer;
    const victim = this.#slots.use(id, producer, isPinned);
    if (victim !== undefined) this.#packable.delete(victim);
    if (producer.isRestored || !isPackable(id)) return;
    this.#packable.delete(id);
    this.#packable.add(id);
  }

  #delete(id: string): void {
    this.#slots.delete(id);
    this.#packable.delete(id);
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

/** A transactional producer that its number identifies, unlike one that was renamed after a restore. */
function isPackable(storedId: string): boolean {
  return (
    storedId.endsWith(TRANSACTIONAL_SUFFIX) &&
    ownerOf(storedId) === undefined &&
    Number.isSafeInteger(producerNumberOf(storedId))
  );
}

function positionOf({ batches, epoch }: Producer): ProducerPosition {
  const { sequence, recordCount, appendTimeUs } = lastBatchOf(batches);
  return { epoch, lastSequence: (sequence + recordCount - 1) % SEQUENCE_END, appendTimeUs };
}

export function isTransactional(storedId: string): boolean {
  return clientIdOf(storedId).includes(TRANSACTIONAL_SUFFIX);
}

function openOf(storedId: string, transactions: TransactionTable) {
  return isTransactional(storedId) ? transactions.openOf(producerNumberOf(storedId)) : undefined;
}

/** A retry of a forgotten producer would be appended again, and its transaction would commit both copies. */
function pinnedBy(transactions: TransactionTable | undefined) {
  if (!transactions?.openCount) return undefined;
  return (id: string, { isRestored }: Producer) =>
    !isRestored && openOf(id, transactions) !== undefined;
}

function isIdle({ batches }: Producer, beforeUs: number): boolean {
  return lastBatchOf(batches).appendTimeUs < beforeUs;
}
