/*
 * Finds the record that crashes its worker (ADR 86). A crash ends the leases of all records in that process, so each of
 * them becomes a *suspect*, until a member reports that it is done or has failed.
 *
 *   first expiry      Nothing changes, because most crashes are not caused by a record.
 *   second expiry     The suspect is *restricted*: a process may hold only an eighth of the suspects at a time.
 *   further expiries  Each divides that limit again. At a limit of 1, the suspect is *isolated*.
 *   while isolated    After `expiriesMax` more expiries, the record is a dead letter.
 *
 * This file has the replicated counts. The leader enforces the limits: see `delivery/isolation.ts`.
 */
import { ByteReader, ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { IN_FLIGHT, type OpenRecord, WAITING } from "./open-record.ts";

/** Each expiry divides the limit by this. A larger divisor needs fewer crashes, but more deliveries. */
const DIVISOR = 8;

/** The counts stop here, so that they always fit their format. */
const COUNT_MAX = 2 ** 32 - 1;

export interface Suspicion {
  readonly expiries: number;
  /** How many restricted suspects a process may hold if this is one of them. It is 0 if this one is not restricted. */
  readonly limit: number;
  readonly isolatedExpiries: number;
}

/** The restricted suspects that are in flight in one delivery. */
export interface SuspectDelivery {
  count: number;
  /** The counts of the suspect with the lowest limit. */
  suspicion: Suspicion;
}

const UNSUSPECTED: Suspicion = { expiries: 0, limit: 0, isolatedExpiries: 0 };

/** The suspects of one consumer group. Invariant: each of them is in flight or waiting. */
export class Suspects {
  readonly #byOffset = new Map<number, Suspicion>();
  /** Indexes for the leader: the restricted suspects that wait, and those in flight by delivery ID. */
  readonly waiting = new Set<Readonly<OpenRecord>>();
  readonly deliveries = new Map<number, SuspectDelivery>();

  of({ offset }: Readonly<OpenRecord>): Suspicion {
    return this.#byOffset.get(offset) ?? UNSUSPECTED;
  }

  has({ offset }: Readonly<OpenRecord>): boolean {
    return this.#byOffset.size > 0 && this.#byOffset.has(offset);
  }

  isRestricted(record: Readonly<OpenRecord>): boolean {
    return this.#byOffset.size > 0 && this.of(record).limit > 0;
  }

  /** Notes that the lease of a record in flight has expired. */
  expired(record: OpenRecord): void {
    const { expiries, limit, isolatedExpiries } = this.of(record);
    const { size } = this.#byOffset;
    this.updateIndexes(record, -1);
    this.#byOffset.set(record.offset, {
      expiries: Math.min(expiries + 1, COUNT_MAX),
      limit: expiries === 0 ? 0 : Math.ceil(Math.min(limit || size, size) / DIVISOR),
      isolatedExpiries: Math.min(isolatedExpiries + Number(limit === 1), COUNT_MAX),
    });
    this.updateIndexes(record, 1);
  }

  clear(record: OpenRecord): void {
    if (!this.has(record)) return;
    this.updateIndexes(record, -1);
    this.#byOffset.delete(record.offset);
  }

  /** Updates the indexes when a record enters (1) or leaves (-1) its status. */
  updateIndexes(record: OpenRecord, change: 1 | -1): void {
    if (!this.isRestricted(record)) return;
    if (record.status === WAITING && change > 0) this.waiting.add(record);
    else this.waiting.delete(record);
    if (record.status !== IN_FLIGHT) return;
    const suspicion = this.of(record);
    const delivery = this.deliveries.get(record.deliveryId) ?? { count: 0, suspicion };
    delivery.count += change;
    if (suspicion.limit < delivery.suspicion.limit) delivery.suspicion = suspicion;
    if (delivery.count === 0) this.deliveries.delete(record.deliveryId);
    else this.deliveries.set(record.deliveryId, delivery);
  }

  /** Bytes: per suspect, by rising offset, `[difference][expiries][limit][isolatedExpiries]` as varints. */
  save(): Uint8Array | undefined {
    if (this.#byOffset.size === 0) return undefined;
    const writer = new ByteWriter();
    let last = 0;
    for (const [offset, one] of [...this.#byOffset].sort(([left], [right]) => left - right)) {
      for (const value of [offset - last, one.expiries, one.limit, one.isolatedExpiries])
        writer.varint(value);
      last = offset;
    }
    return writer.finish();
  }

  /** Reads what {@link save} wrote, before the records are counted. @throws MalformedBytesError */
  restore(bytes: Uint8Array | undefined, records: readonly { readonly offset: number }[]): void {
    if (bytes === undefined) return;
    const reader = new ByteReader(bytes);
    const open = new Set(records.map(({ offset }) => offset));
    for (let offset = 0; reader.remaining > 0;) {
      offset += reader.varint();
      if (!open.has(offset)) throw new MalformedBytesError(`Suspect ${offset} is not pending`);
      const [expiries, limit, isolatedExpiries] = [
        reader.varint(),
        reader.varint(),
        reader.varint(),
      ];
      this.#byOffset.set(offset, { expiries, limit, isolatedExpiries });
    }
  }
}
