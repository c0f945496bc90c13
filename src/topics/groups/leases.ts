import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import {
  OUTCOME_RENEWED,
  readOffsets,
  type Settlement,
  type SinglePicks,
  writeOffsets,
} from "./commands.ts";
import type { Members } from "./members.ts";
import { indexOfOffset, isInFlight, type OpenRecord } from "./open-record.ts";

/** The records that one member got together. They share a lease. */
interface Delivery {
  readonly member: string;
  endsMs: number;
  /**
   * The records that were delivered as singles, by rising offset. Only those that are still in `Lanes.singles` count.
   * `lanes` is empty if none of them has a lane: each is then in its `ownLane`.
   */
  readonly singles: SinglePicks;
  /** The other records, by rising offset. Only those that are still in flight with this delivery's ID count. */
  readonly records: OpenRecord[];
  /** The number of records that count. Invariant: it is positive, because an empty delivery is removed. */
  inFlight: number;
  /** See `Recipient`. */
  readonly countsExpiry: boolean;
}

/** The deliveries of one consumer group that have records in flight: a part of `GroupState`. Times are by the groups' clock. */
export class Leases {
  readonly #members: Members;
  /** By delivery ID, oldest first. */
  readonly #deliveries = new Map<number, Delivery>();
  #soonestEndMs = Number.POSITIVE_INFINITY;

  /** @param members the leases maintain each member's number of records in flight */
  constructor(members: Members) {
    this.#members = members;
  }

  get all(): ReadonlyMap<number, Readonly<Delivery>> {
    return this.#deliveries;
  }

  /** No lease expires before this time. */
  get soonestEndMs(): number {
    return this.#soonestEndMs;
  }

  get(id: number): Readonly<Delivery> | undefined {
    return this.#deliveries.get(id);
  }

  begin(id: number, delivery: Delivery): void {
    this.#deliveries.set(id, delivery);
    if (delivery.endsMs < this.#soonestEndMs) this.#soonestEndMs = delivery.endsMs;
    const member = this.#members.get(delivery.member);
    if (member !== undefined) member.inFlight += delivery.inFlight;
  }

  renew(id: number, endsMs: number): void {
    const delivery = this.#deliveries.get(id);
    if (delivery === undefined) return;
    delivery.endsMs = endsMs;
    // The group's lease may have been shortened since the delivery.
    if (endsMs < this.#soonestEndMs) this.#soonestEndMs = endsMs;
  }

  /** Returns when the first lease expires that a call has renewed, also if this request is a retry. */
  renewedEnd(settlements: readonly Settlement[]): number | undefined {
    let end: number | undefined;
    for (const { outcome, deliveryId } of settlements) {
      const endsMs = this.#deliveries.get(deliveryId)?.endsMs;
      if (outcome !== OUTCOME_RENEWED || endsMs === undefined) continue;
      end = Math.min(end ?? endsMs, endsMs);
    }
    return end;
  }

  /** Calls `takeBack` for each expired delivery, oldest first. It must {@link release} all of its records, or renew it. */
  expire(nowMs: number, takeBack: (id: number, delivery: Readonly<Delivery>) => void): void {
    for (const [id, delivery] of this.#deliveries) {
      if (delivery.endsMs <= nowMs) takeBack(id, delivery);
    }
    let soonest = Number.POSITIVE_INFINITY;
    for (const { endsMs } of this.#deliveries.values()) if (endsMs < soonest) soonest = endsMs;
    this.#soonestEndMs = soonest;
  }

  /** Notes that `count` records of a delivery are no longer in flight. */
  release(id: number, count: number): void {
    const delivery = this.#deliveries.get(id);
    if (delivery === undefined) return;
    const member = this.#members.get(delivery.member);
    if (member !== undefined) member.inFlight -= count;
    delivery.inFlight -= count;
    if (delivery.inFlight === 0) this.#deliveries.delete(id);
  }

  /** Takes all deliveries from their members, which the caller forgets. */
  disown(): void {
    for (const [id, delivery] of this.#deliveries)
      this.#deliveries.set(id, { ...delivery, member: "" });
  }

  /** Encodes the IDs of the deliveries with `countsExpiry`, like offsets. */
  saveCounted(): Uint8Array | undefined {
    const ids = [...this.#deliveries].filter(([, one]) => one.countsExpiry).map(([id]) => id);
    if (ids.length === 0) return undefined;
    const writer = new ByteWriter();
    writeOffsets(
      writer,
      ids.sort((left, right) => left - right),
    );
    return writer.finish();
  }

  /** Adds a record that was a single to the other records of its delivery. */
  insert(record: OpenRecord): void {
    const records = this.#deliveries.get(record.deliveryId)?.records;
    records?.splice(indexOfOffset(records, record.offset), 0, record);
  }

  /** Counts a record in its last delivery again. If that has ended, it is reopened until `endsMs`, without a member. */
  resume(record: OpenRecord, endsMs: number): void {
    const id = record.deliveryId;
    const delivery = this.#deliveries.get(id);
    if (delivery === undefined) {
      const held = { singles: { lanes: [], offsets: [] }, records: [record], inFlight: 1 };
      this.begin(id, { member: "", endsMs, countsExpiry: false, ...held });
      return;
    }
    if (this.recordAt(record.offset, id) === undefined) this.insert(record);
    delivery.inFlight += 1;
    const member = this.#members.get(delivery.member);
    if (member !== undefined) member.inFlight += 1;
  }

  /** Finds a record that is in flight with this delivery, and is not a single. */
  recordAt(offset: number, id: number): OpenRecord | undefined {
    const records = this.#deliveries.get(id)?.records ?? [];
    const record = records[indexOfOffset(records, offset)];
    if (record === undefined || record.offset !== offset) return undefined;
    return isInFlight(record, id) ? record : undefined;
  }
}

/** Reads what {@link Leases.saveCounted} wrote. */
export function readCounted(bytes: Uint8Array | undefined): ReadonlySet<number> {
  return new Set(bytes === undefined ? [] : readOffsets(new ByteReader(bytes)));
}
