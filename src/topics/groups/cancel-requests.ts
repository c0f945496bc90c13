/*
 * The running records whose cancellation was requested (ADR 70). Such a record stays in flight, so its lane and its place in
 * the concurrency stay taken. If its member settles it as done, it is done. Every other way back cancels it (`returns.ts`).
 *
 * Once its delivery has no other records, the lease is not renewed (`GroupData.isRenewable`), so a member that ignores the
 * request cannot keep the record. A shorter lease for that record alone would free its lane while the member still relies
 * on the lease that it was promised.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { IN_FLIGHT, type OpenRecord } from "./open-record.ts";

type Place = Readonly<Pick<OpenRecord, "offset" | "deliveryId">>;

/** A part of `GroupState`. Invariant: each of the records is in flight, and is not a single. */
export class CancelRequests {
  /** By delivery ID and offset: the offset of the record whose ID the topic forgets if the job is canceled. */
  readonly #byDelivery = new Map<number, Map<number, number>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has({ offset, deliveryId }: Place): boolean {
    return this.#size > 0 && this.#byDelivery.get(deliveryId)?.has(offset) === true;
  }

  countIn(deliveryId: number): number {
    return this.#byDelivery.get(deliveryId)?.size ?? 0;
  }

  /** Returns the offsets of the requests in these deliveries, which may be repeated. */
  offsetsIn(deliveries: readonly { readonly deliveryId: number }[]): number[] {
    const ids = new Set(deliveries.map(({ deliveryId }) => deliveryId));
    return [...ids].flatMap((id) => [...(this.#byDelivery.get(id)?.keys() ?? [])]);
  }

  add(record: Place, forgetsIdAt: number): void {
    if (this.has(record)) return;
    const requests = this.#byDelivery.get(record.deliveryId) ?? new Map<number, number>();
    this.#byDelivery.set(record.deliveryId, requests.set(record.offset, forgetsIdAt));
    this.#size += 1;
  }

  /** Removes the record's request. @returns its `forgetsIdAt`, or undefined if there is none */
  take({ offset, deliveryId }: Place): number | undefined {
    const requests = this.#size === 0 ? undefined : this.#byDelivery.get(deliveryId);
    const forgetsIdAt = requests?.get(offset);
    if (requests?.delete(offset)) this.#size -= 1;
    if (requests?.size === 0) this.#byDelivery.delete(deliveryId);
    return forgetsIdAt;
  }

  /** Bytes: per request, by rising offset, `[offset][forgets the ID at]` as varints. */
  save(): Uint8Array | undefined {
    if (this.#size === 0) return undefined;
    const writer = new ByteWriter();
    const all = [...this.#byDelivery.values()].flatMap((requests) => [...requests]);
    for (const [offset, forgetsIdAt] of all.sort(([left], [right]) => left - right))
      writer.varint(offset).varint(forgetsIdAt);
    return writer.finish();
  }

  /** Reads what {@link save} wrote. A state that was truncated lacks some of the records. @throws MalformedBytesError */
  restore(
    bytes: Uint8Array | undefined,
    records: readonly (Place & Pick<OpenRecord, "status">)[],
  ): void {
    if (bytes === undefined) return;
    const byOffset = new Map(records.map((record) => [record.offset, record]));
    for (const reader = new ByteReader(bytes); reader.remaining > 0;) {
      const [record, forgetsIdAt] = [byOffset.get(reader.varint()), reader.varint()];
      if (record?.status === IN_FLIGHT) this.add(record, forgetsIdAt);
    }
  }
}
