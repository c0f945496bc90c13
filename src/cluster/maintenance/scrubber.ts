import { hasReason, ProglogError } from "../../base/errors.ts";
import { HOUR_MS, KIB, MIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import type { ScrubbedFiles, ScrubVisitor, SegmentDamage } from "../../storage/log-types.ts";
import { endOfFrames } from "../../storage/peer-frames.ts";
import { HEADER_BYTES } from "../../storage/scan.ts";
import { ENTRY_BYTES } from "../../storage/segment-index.ts";
import type { NodeContext } from "../context.ts";
import type { LocalNode } from "../local-node.ts";
import type { OffsetRange } from "../replicas/repair-sources.ts";
import { type FileCheck, type ScrubPace, stateChecksOf } from "./state-checks.ts";

/** Of all files together. */
const BYTES_PER_SECOND_MAX = 8 * MIB;

/** A smaller read counts as this size, so that thousands of small files are paced too. */
const READ_BYTES_MIN = 4 * KIB;

/** What a read takes from the files beside the data of a frame. */
const FRAME_OVERHEAD_BYTES = HEADER_BYTES + ENTRY_BYTES;

/** Shorter pauses are saved up. */
const PAUSE_MS_MIN = 10;

/**
 * In this time, the place at which a pass begins moves once through all segments. A pass is faster, up to about 4 TB, so a
 * restart leaves no gap, and no position has to be stored. It is no multiple of a day, so that daily restarts begin at
 * other places in each cycle.
 */
export const CYCLE_MS = 151 * HOUR_MS;

const SEGMENT_DELETED =
  "A segment has been deleted, and is readable only while it stays open; back up the topic now, then restart this server and see docs/operations/corruption.md";

interface ScrubbedSegment {
  readonly base: number;
  readonly nextOffset: number;
  readonly diskBytes: number;
}

/** What the scrubber uses of a `LocalReplica`. */
export interface ScrubbedPartition {
  readonly entry: { readonly id: number; readonly name: string };
  readonly checkpointer: { readonly isStopped: boolean };
  readonly machine: {
    readonly state: { readonly startOffset: number; readonly nextOffset: number };
    readonly indexes: readonly { scrub(pace: ScrubPace): Promise<void> }[];
    segments(): readonly ScrubbedSegment[];
    stored(range: OffsetRange): AsyncGenerator<StoredFrames, void, void>;
    scrubFiles(offset: number, visit: ScrubVisitor): Promise<ScrubbedFiles | undefined>;
    repair(offset: number): Promise<boolean>;
    repairGaps(piece: StoredFrames): Promise<void>;
  };
}

interface ScrubbedNode extends Pick<NodeContext, "clock" | "logger" | "damage" | "errors"> {
  readonly replicas: { list(): readonly ScrubbedPartition[] };
}

/** A check of a partition's files, and the bytes that it takes in the cycle. */
interface PartitionCheck extends FileCheck {
  readonly bytes: number;
}

export function scrubberOf(node: LocalNode, stopping: AbortSignal): Scrubber {
  return new Scrubber(node, stopping, () => stateChecksOf(node));
}

/**
 * Reads every file that a start or a read needs, slowly and again and again, so that damage is found while it can be
 * repaired. `docs/internals/formats.md` lists the files.
 */
export class Scrubber {
  readonly #node: ScrubbedNode;
  readonly #stopping: AbortSignal;
  readonly #stateChecks: () => readonly FileCheck[];
  readonly #bytesPerMs: number;
  #owedMs = 0;

  /** @param stateChecks they are short, and begin each pass */
  constructor(
    node: ScrubbedNode,
    stopping: AbortSignal,
    stateChecks: () => readonly FileCheck[],
    bytesPerSecondMax = BYTES_PER_SECOND_MAX,
  ) {
    this.#node = node;
    this.#stopping = stopping;
    this.#stateChecks = stateChecks;
    this.#bytesPerMs = bytesPerSecondMax / 1_000;
  }

  async scrubAll(): Promise<void> {
    const { damage, errors, logger } = this.#node;
    const before = { ...damage };
    let unfinished = 0;
    for (const { scope, run } of [...this.#stateChecks(), ...this.#partitionChecks()]) {
      if (this.#stopping.aborted) return;
      await run(this.#pace).catch((error: unknown) => {
        unfinished += 1;
        // Usually the file was trimmed, deleted or closed meanwhile.
        if (!errors.reportBug(error, scope))
          logger.debug("Could not finish checking a file for corruption", { why: `${error}` });
      });
    }
    if (this.#stopping.aborted) return;
    logger.info("Finished checking the data directory for corruption", {
      bytes: damage.scrubbedBytes - before.scrubbedBytes,
      damaged: damage.found - before.found,
      repaired: damage.repaired - before.repaired,
      unfinished,
    });
  }

  readonly #pace: ScrubPace = async (bytes) => {
    const { clock, damage } = this.#node;
    damage.scrubbedBytes += bytes;
    this.#owedMs += Math.max(bytes, READ_BYTES_MIN) / this.#bytesPerMs;
    const pauseMs = this.#owedMs;
    if (pauseMs >= PAUSE_MS_MIN) {
      this.#owedMs = 0;
      await waitFor(clock, pauseMs, this.#stopping);
    }
    if (this.#stopping.aborted) throw new ProglogError("DRAINING", "The server is stopping");
  };

  /** In a fixed order, which begins at the present place of the cycle and wraps around. */
  #partitionChecks(): PartitionCheck[] {
    const { clock, replicas } = this.#node;
    const checks = replicas
      .list()
      .toSorted((one, other) => one.entry.id - other.entry.id)
      .flatMap((replica) => this.#checksOf(replica));
    const totalBytes = checks.reduce((sum, { bytes }) => sum + bytes, 0);
    let leftBytes = (totalBytes * ((clock.wallUs() / 1_000) % CYCLE_MS)) / CYCLE_MS;
    const start = checks.findIndex(({ bytes }) => {
      leftBytes -= bytes;
      return leftBytes < 0;
    });
    return start <= 0 ? checks : [...checks.slice(start), ...checks.slice(0, start)];
  }

  #checksOf(replica: ScrubbedPartition): PartitionCheck[] {
    const { checkpointer, entry, machine } = replica;
    const check = (bytes: number, run: () => Promise<void>): PartitionCheck => ({
      scope: entry.id,
      bytes,
      run: async () => (checkpointer.isStopped ? undefined : await run()),
    });
    return [
      ...machine.segments().map((one) => check(one.diskBytes, () => this.#scrub(replica, one))),
      ...machine.indexes.map((index) => check(0, () => index.scrub(this.#pace))),
    ];
  }

  /** The records are those that the segment had when the pass began. Compaction may have moved them to another one. */
  async #scrub(replica: ScrubbedPartition, { base, nextOffset }: ScrubbedSegment): Promise<void> {
    const { checkpointer, machine } = replica;
    // The records of an unfinished copy are not part of the topic yet.
    const endOffset = Math.min(nextOffset, machine.state.nextOffset);
    const keptFrom = (offset: number) => Math.max(offset, machine.state.startOffset);
    const scrubFiles = async () => {
      if (keptFrom(base) >= endOffset || checkpointer.isStopped) return undefined;
      return await machine.scrubFiles(keptFrom(base), async (readBytes, verified) => {
        if (verified !== undefined) await machine.repairGaps(verified);
        await this.#pace(readBytes);
      });
    };
    const first = await scrubFiles();
    if (first?.damage?.kind === "indexRebuilt") this.#report(replica, first.damage);
    // The rest is not written yet, is in other files by now, or begins with a record that needs a repair.
    let next = keptFrom(Math.max(base, first?.soundEnd ?? base));
    while (next < endOffset && !checkpointer.isStopped) {
      const reached = await this.#read(replica, next, endOffset);
      if (reached === endOffset || !(await machine.repair(reached))) break;
      next = keptFrom(reached);
    }
    if (first?.isComplete === true) return;
    const found = (await scrubFiles())?.damage;
    if (found !== undefined) this.#report(replica, found);
  }

  #report({ entry }: ScrubbedPartition, found: SegmentDamage): void {
    const { damage, logger } = this.#node;
    const fields = { topic: entry.name, file: found.file };
    if (found.kind === "indexRebuilt") {
      logger.warn("Rebuilt a corrupt segment index", fields);
      return;
    }
    damage.found += 1;
    logger.error(SEGMENT_DELETED, fields);
  }

  /** @returns the offset of the first damaged record, or the end */
  async #read(
    { machine }: ScrubbedPartition,
    firstOffset: number,
    endOffset: number,
  ): Promise<number> {
    let next = firstOffset;
    try {
      for await (const piece of machine.stored({ firstOffset, endOffset })) {
        next = endOfFrames(piece);
        await machine.repairGaps(piece);
        await this.#pace(
          piece.frames.reduce((sum, { length }) => sum + length + FRAME_OVERHEAD_BYTES, 0),
        );
      }
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
    }
    return next;
  }
}
