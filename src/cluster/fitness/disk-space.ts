/*
 * Keeps enough disk space for the commands that free some (ADR 101). A replica stores entries in order, so one append
 * that does not fit would block every later trim.
 *
 * | space | what happens |
 * | --- | --- |
 * | free, above the *headroom* | This is the *room* for appends. The reserve file grows to the size of the headroom. |
 * | the headroom | The disk counts as full. Leaders refuse appends, but jobs still run, and followers store what they are sent. |
 * | the reserve file | It is released when a write or an erasure finds no space, as when another program has filled the disk. |
 * | the last quarter of the reserve | Followers decline records, so that the catalogue can still be replicated. |
 */

import type { Logger } from "../../base/environment.ts";
import { KIB } from "../../base/units.ts";
import type { Journal } from "../../journal/journal.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import type { NodeSpace } from "../../raft/space-guard.ts";
import type { ErrorPolicy } from "../error-policy.ts";
import type { Vitals } from "../peers/vitals.ts";
import type { Reserve } from "../startup/reserve.ts";

/** The headroom is at most this part of a small disk. */
const HEADROOM_PART_MAX = 1 / 8;
/** A record is written to the journal and to its topic's log. */
const COPIES = 2;
/** The reserve grows by this amount per check, so that it takes little of the disk's bandwidth. */
const GROWTH_BYTES = 512 * KIB;
const UNLIMITED = Number.POSITIVE_INFINITY;

interface DiskSpaceOptions {
  readonly fs: Pick<FileSystem, "space">;
  readonly errors: ErrorPolicy;
  readonly logger: Logger;
  readonly journal: Pick<
    Journal,
    "written" | "usedBytes" | "isDiskFull" | "isOutOfSpace" | "limitFreeFiles"
  >;
  readonly reserve: Reserve;
  readonly server: { readonly nodeId: string };
  readonly headroomBytesMax: number;
  /** A single server needs no large reserve, because it can take back the entries that do not fit. */
  readonly hasPeers: () => boolean;
  /** Whether a write or an erasure waits for space. */
  readonly isBlocked: () => boolean;
  /** Called after each measurement that finds no more free space than the headroom. */
  readonly onLow: () => void;
  readonly onFailure: (error: unknown) => void;
}

export class DiskSpace implements NodeSpace {
  readonly #options: DiskSpaceOptions;
  /** The last measurement, and `journal.written.bytes` before it. Unknown space limits nothing until a write fails. */
  #measured = { freeBytes: UNLIMITED, headroomBytes: 0, writtenBytes: 0 };
  /** For each peer, the value of this server's `journal.written.bytes` at which the room that it has reported is used up. */
  readonly #peerLimits = new Map<string, number>();
  #leastPeerLimit = UNLIMITED;
  /** The same for their {@link spareBytes}. A peer that has reported none has an entry only in `#peerLimits`. */
  readonly #peerSpareLimits = new Map<string, number>();
  #checking: Promise<void> | undefined;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
  }

  get isFull(): boolean {
    const { freeBytes, headroomBytes } = this.#measured;
    return freeBytes <= headroomBytes || this.#options.journal.isDiskFull;
  }

  get roomBytes(): number {
    return Math.max(0, Math.ceil((this.#freeBytes - this.#measured.headroomBytes) / COPIES));
  }

  get leastRoomBytes(): number {
    return Math.min(this.roomBytes, this.#leastPeerLimit - this.#writtenBytes);
  }

  roomBytesOf(nodeId: string): number {
    if (nodeId === this.#options.server.nodeId) return this.roomBytes;
    return (this.#peerLimits.get(nodeId) ?? UNLIMITED) - this.#writtenBytes;
  }

  get headroomBytes(): number {
    return this.#measured.headroomBytes;
  }

  /** Appends are refused a little before the room is used up. */
  get isNearlyFull(): boolean {
    return this.roomBytes <= this.#measured.headroomBytes;
  }

  get isAnyNearlyFull(): boolean {
    return this.leastRoomBytes <= this.#measured.headroomBytes;
  }

  /** Records may take half of the headroom. The journal reuses its files, so entries without records need no free space. */
  get spareBytes(): number {
    const { journal, hasPeers } = this.#options;
    // A single server can take back the entries that do not fit.
    if (journal.isDiskFull || (hasPeers() && (journal.isOutOfSpace || !this.canStore(0)))) return 0;
    return Math.max(1, Math.floor((this.#freeBytes - this.#measured.headroomBytes / 2) / COPIES));
  }

  spareBytesOf(nodeId: string): number {
    if (nodeId === this.#options.server.nodeId) return this.spareBytes;
    const limit = this.#peerSpareLimits.get(nodeId);
    return limit === undefined ? this.roomBytesOf(nodeId) : Math.max(1, limit - this.#writtenBytes);
  }

  canStore(bytes: number): boolean {
    return this.#leaves(COPIES * bytes, 1 / 4);
  }

  /** As {@link canStore}, for records of a snapshot. One that lets the replica delete files may use more of the reserve. */
  async canCopy(bytes: number, makesRoom: boolean): Promise<boolean> {
    await this.#measure();
    return this.#leaves(bytes, makesRoom ? 1 / 8 : 1 / 4);
  }

  /** @param vitals undefined if the peer is down */
  received(nodeId: string, vitals: Vitals | undefined): void {
    const roomBytes = vitals?.isFull ? 0 : vitals?.roomBytes;
    if (roomBytes === undefined) this.#peerLimits.delete(nodeId);
    else this.#peerLimits.set(nodeId, this.#writtenBytes + roomBytes);
    if (vitals?.spareBytes)
      this.#peerSpareLimits.set(nodeId, this.#writtenBytes + vitals.spareBytes);
    else this.#peerSpareLimits.delete(nodeId);
    this.#leastPeerLimit = Math.min(...this.#peerLimits.values());
  }

  /** Measures the free space, and resizes the reserve. It never rejects. */
  check(): Promise<void> {
    this.#checking ??= this.#measure()
      .then(() => this.#resizeReserve())
      .catch(this.#options.onFailure)
      .finally(() => {
        this.#checking = undefined;
      });
    return this.#checking;
  }

  async close(): Promise<void> {
    await this.#checking;
  }

  get #writtenBytes(): number {
    return this.#options.journal.written.bytes;
  }

  /** A cautious estimate, because a fast producer writes more than the headroom between two measurements. */
  get #freeBytes(): number {
    const { freeBytes, writtenBytes } = this.#measured;
    return freeBytes - COPIES * (this.#writtenBytes - writtenBytes);
  }

  /** The reserve is for entries in flight, so a server that has written little needs little. */
  get #wantedReserveBytes(): number {
    const { journal, hasPeers } = this.#options;
    const usedBytes = Math.max(this.#writtenBytes, journal.usedBytes);
    const bytes = Math.min(this.#measured.headroomBytes, usedBytes);
    return bytes >= GROWTH_BYTES && hasPeers() ? bytes - (bytes % GROWTH_BYTES) : 0;
  }

  /** Whether that part of the reserve's size is still available after a write. */
  #leaves(bytes: number, part: number): boolean {
    const leftBytes = this.#freeBytes + this.#options.reserve.extraBytes - bytes;
    if (leftBytes >= this.#measured.headroomBytes) return true;
    return Math.max(0, leftBytes) >= part * this.#wantedReserveBytes;
  }

  async #measure(): Promise<void> {
    const { fs, logger, headroomBytesMax } = this.#options;
    const writtenBytes = this.#writtenBytes;
    // A disk that has failed or vanished is reported by those who write to it.
    const space = await fs.space().catch(this.#options.errors.tolerate("server"));
    const { freeBytes = UNLIMITED, totalBytes = 0 } = space ?? {};
    const headroomBytes = Math.min(headroomBytesMax, Math.floor(totalBytes * HEADROOM_PART_MAX));
    const wasLow = this.#measured.freeBytes <= this.#measured.headroomBytes;
    this.#measured = { freeBytes, headroomBytes, writtenBytes };
    // The journal's spare files never take more than is left for appends, so they do not make a disk full.
    this.#options.journal.limitFreeFiles(this.roomBytes);
    const isLow = freeBytes <= headroomBytes;
    if (isLow) this.#options.onLow();
    if (isLow === wasLow) return;
    if (isLow) logger.warn("The disk is full; refusing appends", { freeBytes, headroomBytes });
    else logger.info("The disk has space again; accepting appends", { freeBytes });
  }

  async #resizeReserve(): Promise<void> {
    const { reserve, journal, isBlocked } = this.#options;
    const { freeBytes, headroomBytes } = this.#measured;
    // In steps, because a program that is still filling the disk takes what this server leaves.
    const stepBytes = Math.ceil(headroomBytes / 4);
    if (freeBytes < stepBytes) {
      if (reserve.extraBytes > 0 && (journal.isOutOfSpace || isBlocked()))
        await reserve.spend(Math.min(stepBytes, reserve.extraBytes));
    } else if (this.roomBytes > GROWTH_BYTES && reserve.extraBytes < this.#wantedReserveBytes)
      await reserve.fill(Math.min(this.#wantedReserveBytes, reserve.extraBytes + GROWTH_BYTES));
  }
}
