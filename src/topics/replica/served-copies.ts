/*
 * The copies that other replicas read from this one, and how long they may delay its maintenance (ADR 28).
 *
 * A replica that has installed a snapshot applies the entries after it. Their conditions may look back on records that a
 * later compaction or erasure removes, so the copy must read the files as they were before such a removal.
 *
 * | the removal is planned | what happens |
 * | --- | --- |
 * | before the snapshot | It is part of the snapshot's state, so the copy may lack these records. |
 * | between the snapshot and its copy | The copy is refused, and the leader sends a newer snapshot. It plans nothing until that copy begins. |
 * | during the copy | The copy reads the old files, which are kept for it. If it is slow, it is ended, and continues with a newer snapshot. |
 *
 * A copy whose first records were trimmed after its snapshot is refused too, and retention then waits in the same way.
 */

import type { Clock } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import type { Log } from "../../storage/log.ts";
import { endOfFrames } from "../../storage/peer-frames.ts";

/** The longest time for which copies delay a plan, a trim, or the deletion of files. */
export const COPY_WAIT_MS_MAX = 30_000;

type Pieces = AsyncGenerator<StoredFrames, void, void>;

/** See `CopyRequest`. */
interface RangeRequest {
  readonly fromReplica: number;
  readonly firstOffset: number;
  readonly endOffset: number;
  readonly snapshotIndex?: number | undefined;
}

type ServedLog = Pick<Log, "firstOffset" | "isRemovalWaiting">;

interface OpenCopy {
  readonly pieces: Pieces;
  readonly endOffset: number;
  nextOffset: number;
  /** Since when files have been kept for it. */
  keptSinceMs: number | undefined;
  isEnded: boolean;
}

/** Postpones one kind of maintenance until the replicas whose copies it has outdated begin new ones. */
class Hold {
  readonly #clock: Clock;
  readonly #replicaIds = new Set<number>();
  /** It is reset only when the maintenance has run, so refusals cannot extend the wait. */
  #untilMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isActive(): boolean {
    return this.#replicaIds.size > 0 && this.#clock.monotonicMs() < (this.#untilMs ?? 0);
  }

  add(replicaId: number): void {
    this.#untilMs ??= this.#clock.monotonicMs() + COPY_WAIT_MS_MAX;
    this.#replicaIds.add(replicaId);
  }

  release(replicaId: number): void {
    this.#replicaIds.delete(replicaId);
  }

  /** A command that was proposed before the hold began does not end it. */
  maintenanceRan(): void {
    if (this.isActive) return;
    this.#untilMs = undefined;
    this.#replicaIds.clear();
  }
}

export class ServedCopies {
  readonly #log: ServedLog;
  readonly #clock: Clock;
  readonly #open = new Set<OpenCopy>();
  /** No entry after this one has planned a removal. It is unknown until a snapshot is sent or a removal is planned. */
  #plannedIndex: number | undefined;
  readonly #plans: Hold;
  readonly #trims: Hold;
  #erasedEnd = 0;

  constructor(log: ServedLog, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
    this.#plans = new Hold(clock);
    this.#trims = new Hold(clock);
  }

  /** True while no removal may be planned, so that a replica whose copy was refused can begin the next one. */
  get holdsPlans(): boolean {
    return this.#plans.isActive;
  }

  /** The same for the trims of retention. */
  get holdsTrims(): boolean {
    return this.#trims.isActive;
  }

  /** A snapshot of the entries up to `index` was sent. */
  offered(index: number): void {
    this.#plannedIndex ??= index;
  }

  /** The entry at `index` allows more records to be removed. */
  removalPlanned(index: number): void {
    this.#plannedIndex = index;
    this.#plans.maintenanceRan();
  }

  trimmed(): void {
    this.#trims.maintenanceRan();
  }

  /** The trimmed records below `offset` are being erased. A copy that still needs them gets a newer snapshot. */
  refuseBefore(offset: number): void {
    this.#erasedEnd = offset;
  }

  /** This replica has installed a snapshot, which does not say when its removals were planned. */
  stateReplaced(): void {
    this.#plannedIndex = undefined;
  }

  /**
   * Passes on the `pieces` of a range that another replica has requested.
   * @throws DRAINING if the replica needs a newer snapshot
   */
  async *serve(request: RangeRequest, pieces: Pieces): Pieces {
    this.#admit(request);
    const { firstOffset, endOffset } = request;
    const copy: OpenCopy = {
      pieces,
      endOffset,
      nextOffset: firstOffset,
      keptSinceMs: undefined,
      isEnded: false,
    };
    this.#open.add(copy);
    try {
      for await (const piece of pieces) {
        copy.nextOffset = endOfFrames(piece);
        yield piece;
      }
    } finally {
      this.#open.delete(copy);
    }
    if (copy.isEnded) throw needsNewerSnapshot("its files were compacted or trimmed");
  }

  /** Ends the copies for which files have been kept too long. Their replicas keep what they have received. */
  async endSlow(): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    for (const copy of this.#open) {
      const isKept = this.#log.isRemovalWaiting(copy.nextOffset, copy.endOffset);
      copy.keptSinceMs = isKept ? (copy.keptSinceMs ?? nowMs) : undefined;
      if (nowMs - (copy.keptSinceMs ?? nowMs) < COPY_WAIT_MS_MAX) continue;
      copy.isEnded = true;
      this.#open.delete(copy);
      // This releases the files even if the replica never reads again.
      await copy.pieces.return();
    }
  }

  #admit({ fromReplica, firstOffset, snapshotIndex }: RangeRequest): void {
    if (snapshotIndex === undefined) return;
    if (snapshotIndex < (this.#plannedIndex ?? Number.POSITIVE_INFINITY)) {
      this.#plans.add(fromReplica);
      throw needsNewerSnapshot("a compaction was planned after its snapshot");
    }
    if (firstOffset < Math.max(this.#log.firstOffset, this.#erasedEnd)) {
      this.#trims.add(fromReplica);
      throw needsNewerSnapshot("its first records were trimmed after its snapshot");
    }
    this.#plans.release(fromReplica);
    this.#trims.release(fromReplica);
  }
}

function needsNewerSnapshot(why: string): ProglogError {
  return new ProglogError("DRAINING", `The copy continues with a newer snapshot, because ${why}`);
}
