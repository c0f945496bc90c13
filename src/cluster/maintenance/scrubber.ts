import { rethrowBug } from "../../base/bugs.ts";
import { hasReason } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import { endOfFrames } from "../../storage/peer-frames.ts";
import type { NodeContext } from "../context.ts";
import type { OffsetRange } from "../replicas/repair-sources.ts";

/** Of all topics together. */
const BYTES_PER_SECOND_MAX = 8 * MIB;

/** What the scrubber uses of a `LocalReplica`. */
export interface ScrubbedPartition {
  readonly entry: { readonly id: number; readonly name: string };
  readonly checkpointer: { readonly isStopped: boolean };
  readonly machine: {
    readonly state: { readonly startOffset: number };
    segments(): readonly {
      readonly base: number;
      readonly nextOffset: number;
      readonly isOpen: boolean;
    }[];
    stored(range: OffsetRange): AsyncGenerator<StoredFrames, void, void>;
    repair(offset: number): Promise<boolean>;
    repairGaps(piece: StoredFrames): Promise<void>;
  };
}

interface ScrubbedNode extends Pick<NodeContext, "clock" | "logger" | "damage" | "errors"> {
  readonly replicas: { list(): readonly ScrubbedPartition[] };
}

/**
 * Reads records that may not have been read for a long time, slowly and again and again, so that damage is found while
 * another replica still has the records. Only closed segments: the open one was written a short while ago.
 */
export class Scrubber {
  readonly #node: ScrubbedNode;
  readonly #stopping: AbortSignal;
  readonly #bytesPerMs: number;

  constructor(node: ScrubbedNode, stopping: AbortSignal, bytesPerSecondMax = BYTES_PER_SECOND_MAX) {
    this.#node = node;
    this.#stopping = stopping;
    this.#bytesPerMs = bytesPerSecondMax / 1_000;
  }

  async scrubAll(): Promise<void> {
    const { damage, logger } = this.#node;
    const before = { ...damage };
    for (const topic of this.#node.replicas.list())
      await this.#node.errors.isolateAsync(topic.entry.id, () => this.#scrub(topic));
    if (this.#stopping.aborted) return;
    logger.info("Finished checking all closed segments for corruption", {
      bytes: damage.scrubbedBytes - before.scrubbedBytes,
      damaged: damage.found - before.found,
      repaired: damage.repaired - before.repaired,
    });
  }

  async #scrub(replica: ScrubbedPartition): Promise<void> {
    const { machine } = replica;
    for (const { base, nextOffset, isOpen } of machine.segments()) {
      if (isOpen) continue;
      for (let next = base; next < nextOffset; ) {
        if (this.#stopping.aborted || replica.checkpointer.isStopped) return;
        // What was trimmed meanwhile is of no use to anybody.
        next = Math.max(next, machine.state.startOffset);
        if (next >= nextOffset) break;
        const reached = await this.#read(replica, next, nextOffset);
        if (reached === nextOffset) break;
        if (reached === undefined || !(await machine.repair(reached))) break;
        next = reached;
      }
    }
  }

  /** @returns the offset of the first damaged record, or the end; undefined when it cannot go on there */
  async #read(
    { entry, machine }: ScrubbedPartition,
    firstOffset: number,
    endOffset: number,
  ): Promise<number | undefined> {
    const { damage, logger, clock } = this.#node;
    let next = firstOffset;
    try {
      for await (const piece of machine.stored({ firstOffset, endOffset })) {
        let bytes = 0;
        for (const frame of piece.frames) bytes += frame.length;
        damage.scrubbedBytes += bytes;
        next = endOfFrames(piece);
        await machine.repairGaps(piece);
        await waitFor(clock, bytes / this.#bytesPerMs, this.#stopping);
        if (this.#stopping.aborted) return undefined;
      }
      return next;
    } catch (error) {
      if (hasReason(error, "STORE_CORRUPT")) return next;
      rethrowBug(error);
      // Trimmed, deleted or closed meanwhile.
      logger.debug("Could not finish checking a segment for corruption", {
        topic: entry.name,
        why: `${error}`,
      });
      return undefined;
    }
  }
}
