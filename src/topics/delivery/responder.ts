import type { Delivered, GroupState } from "../groups/state.ts";
import type { RecordRun } from "../records/reads.ts";
import type { Received } from "./calls.ts";
import type { LedGroups } from "./led-groups.ts";
import type { WaitingMember } from "./picker.ts";
import type { ReadAhead } from "./read-ahead.ts";
import {
  limitsOfRead,
  NOTHING_RECEIVED,
  type ReadRecords,
  readAt,
  readNext,
  TakenRecords,
} from "./received.ts";

/** Why a record cannot be read. */
type Loss = "removed" | "damaged";

/**
 * Turns the applied deliveries of one consumer group into responses. A record that exceeds the response's size limit or
 * its memory, or cannot be read, is settled on behalf of the member, so that it does not wait for the end of its lease.
 */
export class Responder {
  /** See `PartitionGroups.neededBytes`. */
  neededBytes = 0;
  readonly #groups: LedGroups;
  readonly #name: string;
  readonly #ahead: ReadAhead;
  readonly #onSettled: () => void;
  /** This leader has responded to all deliveries from this ID on, and has settled what their responses omitted. */
  #respondedFromId = Number.POSITIVE_INFINITY;

  /** @param onSettled is called when omitted records were settled, so that others may be deliverable */
  constructor(groups: LedGroups, name: string, ahead: ReadAhead, onSettled: () => void) {
    this.#groups = groups;
    this.#name = name;
    this.#ahead = ahead;
    this.#onSettled = onSettled;
  }

  /** Builds the first response to a delivery. @param runs records that are in memory already */
  async read(
    waiting: WaitingMember,
    delivered: Delivered,
    runs: readonly RecordRun[],
  ): Promise<Received> {
    this.#respondedFromId = Math.min(this.#respondedFromId, delivered.deliveryId);
    const cached = this.#ahead.take(delivered.offsets, waiting.bytesMax);
    const taken = new TakenRecords(delivered, this.#limitsOf(waiting), runs, cached);
    for (let lost = await this.#fill(taken); lost !== undefined; lost = await this.#fill(taken)) {
      if (lost === "removed" && this.#precedesSplit(delivered)) {
        // The record may be foreign, and is then delivered by its own partition.
        taken.releaseRest();
        break;
      }
      taken.leave(lost);
      if (lost === "removed") continue;
      // When a record fails, the later ones of its key are not the member's any more.
      taken.releaseRest();
      break;
    }
    const read = taken.finish();
    const isEmpty = read.records.parts.length === 0;
    this.neededBytes = isEmpty ? read.byteCount : Math.min(this.neededBytes, read.byteCount);
    return await this.#settleOmitted(waiting.member, delivered, read);
  }

  /**
   * Builds the response to a retry from what remains of the member's last delivery. The member may have the first
   * response, so omitted records are released only if this leader is not known to have sent one. That response may
   * have had a record that cannot be read now. This one then ends before it, and does not settle it.
   */
  async readAgain({ member, bytesMax }: WaitingMember, state: GroupState): Promise<Received> {
    const delivered = state.lastDelivery(member);
    if (delivered === undefined || delivered.offsets.length === 0) return NOTHING_RECEIVED;
    const hasResponded = delivered.deliveryId >= this.#respondedFromId;
    const taken = new TakenRecords(delivered, this.#limitsOf({ bytesMax }));
    const { foreignReader, replica } = this.#groups;
    if (!this.#precedesSplit(delivered)) await this.#fill(taken);
    else await replica.backlogMemory.inTurn(() => this.#fillFromFiles(taken, foreignReader));
    const read = taken.finish();
    return await this.#settleOmitted(
      member,
      delivered,
      hasResponded ? { ...read, left: [] } : read,
    );
  }

  /** Releases all records of a delivery instead of sending them. */
  async release(waiting: WaitingMember, delivered: Delivered): Promise<Received> {
    const taken = new TakenRecords(delivered, waiting);
    taken.releaseRest();
    return await this.#settleOmitted(waiting.member, delivered, taken.finish());
  }

  #precedesSplit({ deliveryId }: Delivered): boolean {
    return this.#groups.table.get(this.#name)?.state.handover?.includes(deliveryId) === true;
  }

  #limitsOf({ bytesMax, memory }: Pick<WaitingMember, "bytesMax" | "memory">) {
    const skipsTombstones = this.#groups.table.get(this.#name)?.settings.skipsTombstones === 1;
    return { bytesMax, memory, skipsTombstones };
  }

  /** Notes that a delivery may have been applied without a response. */
  missedResponse(): void {
    this.#respondedFromId = Number.POSITIVE_INFINITY;
  }

  /** Takes records until the response is complete, or the next one is lost. Only reads from files wait for a turn. */
  async #fill(taken: TakenRecords): Promise<Loss | undefined> {
    const { reader, replica } = this.#groups;
    for (let offset = taken.take(); offset !== undefined; offset = taken.take()) {
      if (taken.hasRead(offset)) return "removed";
      const run = reader.readTail(offset, limitsOfRead(offset, taken.endOffset));
      if (run === undefined)
        return await replica.backlogMemory.inTurn(() => this.#fillFromFiles(taken));
      if (!taken.add(run)) return "removed";
    }
    return undefined;
  }

  async #fillFromFiles(
    taken: TakenRecords,
    reader = this.#groups.reader,
  ): Promise<Loss | undefined> {
    let offeredEnd = 0;
    for (let offset = taken.take(); offset !== undefined; offset = taken.take()) {
      if (taken.hasRead(offset)) return "removed";
      const run = await readNext(reader, taken);
      if (run === undefined || run === "damaged") return run ?? "removed";
      const { decoded } = run;
      if (!taken.add(run)) return "removed";
      // A retry is never cached, so it does not show that the cache has run out.
      if (decoded === undefined || decoded.end <= offeredEnd || !taken.isFirstAttempt) continue;
      await this.#offerAhead(decoded.first, decoded.end);
      offeredEnd = decoded.end;
    }
    return undefined;
  }

  /** Offers all records of a batch to the cache while the batch is still decoded. */
  async #offerAhead(first: number, end: number): Promise<void> {
    for (let offset = first; offset < end && this.#ahead.isUseful;) {
      const run = await readAt(this.#groups.reader, offset, end, "none");
      if (run === undefined || run === "damaged" || run.resumeOffset <= offset) return;
      this.#ahead.offer(run);
      offset = run.resumeOffset;
      run.giveBack?.();
    }
  }

  async #settleOmitted(
    member: string,
    delivered: Delivered,
    { records, left }: ReadRecords,
  ): Promise<Received> {
    if (left.length > 0) {
      const command = { kind: "settle", group: this.#name, member, settlements: left } as const;
      await this.#groups.propose({ ...command, isReceive: false, sequence: 0 }, "settled");
      this.#onSettled();
    }
    return records.parts.length > 0 ? { records, delivered, allSettled: false } : NOTHING_RECEIVED;
  }
}
