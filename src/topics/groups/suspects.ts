/*
 * Finds the record that crashes its worker (ADR 86). A crash ends the leases of all records in that process, so each of
 * them becomes a *suspect*, until a member reports that it is done or has failed.
 *
 *   first expiry      Nothing changes, because most crashes have no guilty record.
 *   second expiry     The suspect is *restricted*: a process may hold only an eighth of the suspects at a time.
 *   further expiries  Each divides that limit again. At a limit of 1, the suspect is *isolated*.
 *   while isolated    Each expiry is a *strike*. After `expiriesMax` strikes, the record is a dead letter.
 *
 * This file has the replicated counts. The leader enforces the limits: see `isolation.ts`.
 */
import { ByteReader, ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { IN_FLIGHT, type OpenRecord, WAITING } from "./open-record.ts";

/** Each step costs a crash, and its suspects take this many turns. */
const DIVISOR = 8;

/** The counts stop here, so that they always fit their format. */
const COUNT_MAX = 2 ** 32 - 1;

export interface Suspicion {
  readonly expiries: number;
  /** How many restricted suspects a process may hold if this is one of them. It is 0 if this one is not restricted. */
  readonly limit: number;
  readonly strikes: number;
}

/** The restricted suspects that are in flight in one delivery. */
export interface Trial {
  count: number;
  /** That of the suspect with the lowest limit. */
  suspicion: Suspicion;
}

const UNSUSPECTED: Suspicion = { expiries: 0, limit: 0, strikes: 0 };

/** The suspects of one consumer group. Invariant: each of them is in flight or waiting. */
export class Suspects {
  readonly #byOffset = new Map<number, Suspicion>();
  /** Indexes for the leader: the restricted suspects that wait, and those in flight by delivery ID. */
  readonly waiting = new Set<Readonly<OpenRecord>>();
  readonly trials = new Map<number, Trial>();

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
    const { expiries, limit, strikes } = this.of(record);
    const { size } = this.#byOffset;
    this.count(record, -1);
    this.#byOffset.set(record.offset, {
      expiries: Math.min(expiries + 1, COUNT_MAX),
      limit: expiries === 0 ? 0 : Math.ceil(Math.min(limit || size, size) / DIVISOR),
      strikes: Math.min(strikes + Number(limit === 1), COUNT_MAX),
    });
    this.count(record, 1);
  }

  clear(record: OpenRecord): void {
    if (!this.has(record)) return;
    this.count(record, -1);
    this.#byOffset.delete(record.offset);
  }

  /** Updates the indexes when a record enters (1) or leaves (-1) its status. */
  count(record: OpenRecord, change: 1 | -1): void {
    if (!this.isRestricted(record)) return;
    if (record.status === WAITING && change > 0) this.waiting.add(record);
    else this.waiting.delete(record);
    if (record.status !== IN_FLIGHT) return;
    const suspicion = this.of(record);
    const trial = this.trials.get(record.deliveryId) ?? { count: 0, suspicion };
    trial.count += change;
    if (suspicion.limit < trial.suspicion.limit) trial.suspicion = suspicion;
    if (trial.count === 0) this.trials.delete(record.deliveryId);
    else this.trials.set(record.deliveryId, trial);
  }

  /** Bytes: per suspect, by rising offset, `[difference][expiries][limit][strikes]` as varints. */
  save(): Uint8Array | undefined {
    if (this.#byOffset.size === 0) return undefined;
    const writer = new ByteWriter();
    let last = 0;
    for (const [offset, one] of [...this.#byOffset].sort(([left], [right]) => left - right)) {
      for (const value of [offset - last, one.expiries, one.limit, one.strikes])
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
    for (let offset = 0; reader.remaining > 0; ) {
      offset += reader.varint();
      if (!open.has(offset)) throw new MalformedBytesError(`Suspect ${offset} is not pending`);
      const [expiries, limit, strikes] = [reader.varint(), reader.varint(), reader.varint()];
      this.#byOffset.set(offset, { expiries, limit, strikes });
    }
  }
}
